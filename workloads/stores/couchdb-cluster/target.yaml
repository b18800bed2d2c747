# CouchDB 3.3 as one cluster, in which any node coordinates quorum reads and writes. Sources: the manual
# (https://docs.couchdb.org, "Cluster Management") and experiments. Nodes would look up each other's ports
# in epmd; peers.erl returns the ports of the proxies instead.
like: couchdb
name: couchdb-cluster
about: a CouchDB cluster with quorum reads and writes
set:
  accepted:
    default: ok
    values: [ok, unknown]
    about: "what clients make of the status 202, which says that the write quorum was missed"
  copies: { default: "3", counts: nodes, about: "on how many nodes a document is stored (`n`)" }
  quorums: { about: "parameters of reads and writes, such as `r=3&w=3`; by default a majority of the copies" }
leaders: none
host: 127.0.0.1
# net_ticktime is 60 s by default. A node takes that long to notice a partition, and requests wait.
run: >-
  sh {folder}/start.sh -name {node}@127.0.0.1 -pa {folder} -epmd_module peers -start_epmd false
  -kernel inet_dist_use_interface {127,0,0,1} inet_dist_listen_min {peer.port} inet_dist_listen_max {peer.port}
  prevent_overlapping_partitions false net_ticktime 4 net_setuptime 2
env: { PEERS: "{others.node}={others.dial}" }
before: ["sh {folder}/prepare.sh"]

driver: splitbrain-couchdb --conflicts {conflicts} --cluster --accepted {accepted} [--quorums {quorums}]

include: [prepare.sh, join.sh, peers.erl]
files:
  local.ini: |
    [cluster]
    n = {copies}
    seedlist = {all.node}@127.0.0.1,...
    reconnect_interval_sec = 1
vars: { DIR: "{folder}", FIRST_DIR: "{n1.folder}", NODE: "{node}" }
