# CouchDB 3.3 as one cluster, in which any node coordinates quorum reads and writes. Sources: the manual
# (https://docs.couchdb.org, "Cluster Management") and experiments. All nodes use one port for Erlang's
# distribution, so each needs its own network namespace.
like: couchdb
name: couchdb-cluster
about: a CouchDB cluster with quorum reads and writes
set:
  accepted:
    default: ok
    values: [ok, unknown]
    about: "how clients treat status 202, which means that the write quorum was missed"
  copies: { default: "3", counts: nodes, about: "how many nodes store each document (`n`)" }
  quorums: { about: "read and write parameters, such as `r=3&w=3`; by default a majority of the copies" }
leaders: none
links: namespaces
# net_ticktime is 60 s by default. A node takes that long to notice a partition, and requests wait.
run: >-
  sh {folder}/start.sh -name {node}@{client.host} -start_epmd false -erl_epmd_port 4370
  -kernel prevent_overlapping_partitions false net_ticktime 4 net_setuptime 2
before: ["sh {folder}/prepare.sh"]

driver: splitbrain-couchdb --conflicts {conflicts} --cluster --accepted {accepted} [--quorums {quorums}]

include: [prepare.sh, join.sh]
files:
  local.ini: |
    [cluster]
    n = {copies}
    seedlist = {all.node}@{all.client.host},...
    reconnect_interval_sec = 1
vars: { DIR: "{folder}", NODE: "{node}" }

explore:
  set: { accepted: unknown }
  guarantees: [{ nodes: [3], consistency: eventual=siblings, workloads: [siblings, set] }]
