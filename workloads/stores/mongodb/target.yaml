# A MongoDB replica set, version 4.2 or later. Sources: the manual (https://www.mongodb.com/docs/manual/:
# "Replication", "Write Concern", "Read Concern", "Transactions") and experiments. A member has one address
# in the configuration, and recognizes itself there through its proxy.
name: mongodb
about: a MongoDB replica set; its members elect the primary
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: mongod, about: "the server, such as `/usr/bin/mongod`" }
  write-concern:
    default: default
    values: [default, majority, "1", "2", "3"]
    about: "w: how many members must have a write; the server's default is `majority` since 5.0, and 1 before"
  journal:
    default: default
    values: [default, "true", "false"]
    about: "j: whether they must have it on disk; by default only with `majority`"
  read-concern:
    default: local
    values: [local, majority, snapshot, linearizable]
    about: "the read concern; transactions use `snapshot` instead of `linearizable`"
  read-preference:
    default: primary
    values: [primary, nearest]
    about: "whether only the primary serves reads, or the client's own node"
  causal:
    default: "false"
    values: ["false", "true"]
    about: "whether clients of the `sessions` workload use causally consistent sessions"
  election-timeout: { default: "10000", about: "electionTimeoutMillis; the driver sets the heartbeat interval to a fifth of it" }
  options: { about: "extra mongod options, such as `--journalCommitInterval=10`" }
  value-size: { about: "the number of bytes of padding that clients add to each document" }
  spares: { values: ["1", "2"], about: "number of spare nodes that the `membership` fault can add" }
run: sh {folder}/start.sh [{options}...]
spare: sh {folder}/start.sh [{options}...]
include: [start.sh]
vars: { PROGRAM: "{program}", DATA: "{data}", HOST: "{client.host}", PORT: "{client.port}" }
after:
  - driver: initiate
    body: { members: "{all.advertised}", election_timeout_ms: "{election-timeout:number}" }
timeouts: { start: 150s }
exits: [0]
on-disk: { log: "journal/WiredTigerLog.*", data: "collection-*.wt", metadata: WiredTiger.wt }
version: "{program} --version"
package: mongodb
client-port: 27017

# A server has no status before it is a member.
ready: { log: "aiting for connections" }
status: { driver: status }
role: /role
epoch: /term
applied: /applied
committed: /committed
# A member that syncs from scratch resets its positions without a restart.
invariants: [election-safety]
promote: { driver: promote, body: { candidates: "{client},{others.client}" } }

members: { driver: members }
voters: /voters
learners: /learners
add: { driver: add-member, body: { member: "{member.advertised}" } }
promote-learner: { driver: promote-learner, body: { member: "{member.advertised}" } }
remove: { driver: remove-member, body: { member: "{member.advertised}" } }

driver: >-
  splitbrain-mongodb --write-concern {write-concern} --journal {journal} --read-concern {read-concern}
  --read-preference {read-preference} --causal {causal} [--value-size {value-size}]
# No `atomic-list`: outside a transaction, a `find` over a range is not from one point in time.
can: [compare-and-set, delete, list, local-read, session-read, increment, list-append, transaction]
conformance:
  - { set: { read-concern: linearizable }, loads: [deletes, increment, append] }
  - { set: { read-concern: snapshot }, consistency: snapshot-isolation, loads: [transactions] }
  - { set: { write-concern: "1", journal: "false" }, loads: [compare-and-set] }
  - { set: { write-concern: majority, journal: "true", read-concern: snapshot }, loads: [bank] }
  - nodes: 2
    set: { write-concern: "2", read-concern: majority, read-preference: nearest, causal: "true" }
    loads: [session-reads]
  - { nodes: 3, set: { write-concern: "3" }, loads: [set] }

when:
  read-preference:
    nearest: { routing: stay, redirect: driver }

explore:
  set: { write-concern: majority, journal: true, read-concern: linearizable, election-timeout: 2000 }
  guarantees:
    - { name: documents, nodes: [3, 1], workloads: [register, deletes, counter, unique-ids] }
    - { name: snapshot-isolation, nodes: [3, 1], consistency: snapshot-isolation, workloads: [append] }
