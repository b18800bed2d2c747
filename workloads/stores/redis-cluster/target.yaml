# Redis Cluster. Sources: the cluster specification (https://redis.io/docs) and experiments. Nodes announce the
# addresses at which they listen, so each has a namespace, and a partition cuts gossip and replication alike.
name: redis-cluster
about: Redis Cluster, three shards with a master and a replica each; acknowledged writes can be lost
nodes: 6
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: redis, about: "the prefix of `-server` and `-cli`, such as `/opt/bin/redis`" }
  wait: { default: "0", values: ["0", "1"], about: "how many replicas must have a write before it counts (the WAIT command)" }
  options: { about: "extra server options, such as `--cluster-require-full-coverage no`" }
  appendonly: { default: "no", values: ["yes", "no"], about: "whether a server keeps a log" }
  sync: { default: everysec, values: [always, everysec, "no"], about: "when the log is synced (appendfsync); needs `appendonly`" }
  rewrite-size: { about: "the size at which the log is rewritten (auto-aof-rewrite-min-size)" }
  value-size: { about: "the number of bytes to which clients pad each value" }
  spares: { values: ["2"], about: "nodes for a fourth shard; `membership` adds its master, and then its replica" }
survives: nothing
when:
  appendonly: { "yes": { survives: kill } }
  sync: { always: { survives: power-failure } }
  spares:
    "*":
      tasks:
        # Gives every master the same number of slots.
        rebalance: { steps: ["sh {folder}/cluster.sh rebalance"], observe: "sh {folder}/cluster.sh size" }
run: &run "{program}-server {folder}/redis.conf [{options}...] [--auto-aof-rewrite-min-size {rewrite-size}]"
spare: *run
links: namespaces
before: ["mkdir -p {data}"]
after-each:
  - sh {folder}/cluster.sh meet
  - sh {folder}/cluster.sh replicate {all.client}...
  - sh {folder}/cluster.sh check
  - { driver: prepare }
ready: { command: "sh {folder}/cluster.sh ping" }
on-disk: { log: "*.incr.aof", snapshot: "*.rdb", metadata: nodes.conf }
snapshots: { set: { rewrite-size: 2kb } }
version: "{program}-server --version"
console: "env REDISCLI_AUTH={cluster.password} {program}-cli -c -h {client.host} -p {client.port}"
package: redis

include: [cluster.sh, redis.conf]
vars:
  ID: "{id}"
  NODES: "{nodes}"
  PROGRAM: "{program}"
  PASSWORD: "{cluster.password}"
  ADDRESS: "{client}"
  FIRST: "{n1.client.host} {n1.client.port} {n1.peer.port}"

status: { driver: status }
group: /shard
role: /role
leader: /master
# The configuration epoch of the shard's master, and `master_repl_offset` in bytes.
epoch: /epoch
applied: /position
committed: /position
# A replica that follows another master takes over its epoch and its offset, even if they are lower.
invariants: []
owner: { driver: owner, group: /shard }

members: { command: "sh {folder}/cluster.sh members" }
voters: /members
add: { command: "sh {folder}/cluster.sh add {member.client} {spares.client}..." }
remove: { command: "sh {folder}/cluster.sh remove {member.client}" }

tasks:
  # Moves the slot of each register to another shard.
  reshard:
    steps:
      - sh {folder}/cluster.sh move r0 r1
      - sh {folder}/cluster.sh move r2 r3
      - sh {folder}/cluster.sh move r4 r5
      - sh {folder}/cluster.sh move r6 r7
    observe: { driver: owner, body: { key: r7 }, value: /shard }

driver: splitbrain-redis --wait {wait} --cluster [--value-size {value-size}]
redirect: driver
can: [compare-and-set, delete, local-read, increment, list-append, log]
conformance:
  - { nodes: 6 }
  - { nodes: 6, set: { wait: "1" }, loads: [compare-and-set] }

explore:
  set: { appendonly: "yes", sync: always }
  guarantees:
    - except:
        "[!t]* of leader": any failover can lose writes, also with WAIT
        disk-torn: &torn a damaged log needs redis-check-aof
        disk-flip: *torn
      skip:
        membership: a spare becomes a new shard; the suite redis-cluster-rebalance tests that
