# Clustered OVSDB, from Debian's package openvswitch-common. Source: "Understanding Cluster Consistency" in
# ovsdb(7). Writes are linearizable, and "transactions on the leader always yield fresh results".
name: ovsdb
run: sh {folder}/start.sh
links: namespaces
one-by-one: first-start
version: ovsdb-server --version
files:
  schema.json: >-
    { "name": "splitbrain", "tables": { "pairs": { "isRoot": true, "indexes": [["name"]],
    "columns": { "name": { "type": "string" }, "value": { "type": "integer" } } } } }
  start.sh: |
    #!/bin/sh
    set -e
    mkdir -p {data}
    if [ -e {data}/db ]; then :
    elif [ {node} = n1 ]; then
      ovsdb-tool --election-timer=500 create-cluster {data}/db {folder}/schema.json tcp:{peer}
    else
      ovsdb-tool join-cluster {data}/db splitbrain tcp:{peer} tcp:{others.peer}...
    fi
    exec ovsdb-server {data}/db --remote=ptcp:{client.port}:{client.host} --unixctl={folder}/ctl
on-disk: { log: db }

status: { driver: status }
role: /leader
applied: /index
committed: /index
progress: true

driver: python3 ovsdb.py
can: [compare-and-set, delete, atomic-list, increment, local-read]
tasks:
  compact:
    steps: ["ovs-appctl -t {folder}/ctl ovsdb-server/compact"]
    observe: { command: "sh -c 'ovs-appctl -t {folder}/ctl cluster/status splitbrain | grep -o \"^Log: .[0-9]*\"'" }
refuses:
  wipe: a server that has lost its data must first be removed from the cluster
explore:
  guarantees:
    - except: { disk-flip: an operator has to replace a server with a damaged file }
