# ZooKeeper 3.8 and later, with ticks of half a second. Sources: the administrator's guide
# (https://zookeeper.apache.org/doc/r3.8.0/zookeeperAdmin.html) and experiments. A server advertises its
# listen address, so each needs its own network namespace.
name: zookeeper
about: ZooKeeper, replicated with the Zab protocol
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  reads: { default: plain, values: [sync, plain], about: "whether clients send `sync` before each read" }
  options: { about: "extra Java options, such as `-Dzookeeper.forceSync=no`" }
  snapshot-count: { about: "the largest number of transactions between two snapshots (snapCount)" }
  value-size: { about: "the number of bytes to which clients pad each value" }
  spares: { values: ["1", "2"], about: "number of spare nodes that `membership` can add" }
run: &run sh {folder}/start.sh [{options}...] [-Dzookeeper.snapCount={snapshot-count}]
spare: *run
ports: [election]
links: namespaces
exits: [143]
on-disk: { log: "version-2/log.*", snapshot: "version-2/snapshot.*", metadata: "version-2/*Epoch" }
# A leader keeps the last 500 transactions in memory (commitLogCount).
snapshots: { set: { snapshot-count: "80" }, behind: 600, log: Getting a snapshot from leader }
version: java -cp {installed}/lib/* org.apache.zookeeper.version.VersionInfoMain
console: java -cp {installed}/lib/* org.apache.zookeeper.ZooKeeperMain -server {client}
package: zookeeper

include: [start.sh, members.sh, zoo.cfg]
vars:
  DIR: "{folder}"
  DATA: "{data}"
  ID: "{id}"
  JARS: "{installed}/lib"
  CLIENT: "{client}"
  SERVER: "{peer}:{election.port};{client}"

# "Dynamic Reconfiguration" in the manual.
when: { spares: { "*": { before: ["bash {folder}/members.sh enable"] } } }
members: { command: "bash {folder}/members.sh list" }
voters: /voters
add: { command: "bash {folder}/members.sh reconfig -add server.{member.id}={member.peer}:{member.election.port};{member.client}" }
remove: { command: "bash {folder}/members.sh reconfig -remove {member.id}" }

status: { driver: status }
role: /role
leader-roles: [leader, standalone]
epoch: /epoch
applied: /last
committed: /last
# The epoch is that of the last transaction, which a new leader can cut off.
invariants: []

driver: splitbrain-zookeeper --reads {reads} [--value-size {value-size}]
can: [compare-and-set, local-read, lock, fencing-token]
conformance:
  - { set: { reads: sync, value-size: "50000" }, loads: [compare-and-set] }
  - { loads: [lock, fencing] }
  - { consistency: sequential, loads: [register] }

explore:
  set: { reads: sync }
  guarantees:
    # `sync` is no quorum operation, so a deposed leader can still answer with old data ("ZooKeeper Internals").
    - { name: keys, nodes: [3, 1, 4, 5], consistency: serializable, workloads: [register, set] }
    # Each step of a lock ends with a write, which needs a quorum.
    - { name: locks, nodes: [3, 1, 4, 5], workloads: [lock] }

# Seen in 3.9.6; docs/bugs.md describes them.
bugs:
  - { symptoms: no-crash, log: persistence.FileHeader.deserialize, versions: ["3.9"], issue: "https://issues.apache.org/jira/browse/ZOOKEEPER-2332" }
  - { symptoms: no-crash, log: is older than the last zxid, versions: ["3.9"], issue: "https://issues.apache.org/jira/browse/ZOOKEEPER-2354" }
  - { symptoms: no-crash, under: [disk-torn], log: CRC check failed, versions: ["3.9"], issue: "https://issues.apache.org/jira/browse/ZOOKEEPER-2561" }
  - { symptoms: no-crash, log: Found null in currentEpoch.tmp, versions: ["3.9"], issue: a kill leaves currentEpoch.tmp empty }
  - { symptoms: no-crash, under: [disk-torn], log: invalid magic number, versions: ["3.9"], issue: &header a new log file can lack its header }
  - { symptoms: no-crash, under: [disk-error, power-failure], log: invalid magic number, versions: ["3.9"], issue: *header }
  - { symptoms: no-crash, under: [power-failure], log: No snapshot found, versions: ["3.9"], issue: &unsynced snapshots are not synced }
  - { symptoms: no-crash, under: [power-failure], log: Not able to find valid snapshots, versions: ["3.9"], issue: *unsynced }
  - { symptoms: no-crash, under: [power-failure], log: Committed proposal cached out of order, versions: ["3.9"], issue: *unsynced }
  - symptoms: [divergence, lost-write]
    versions: ["3.9"]
    tests: [walk, sole-witness]
    under: [power-failure]
    log: Digests are not matching
    issue: an unsynced snapshot overwrites the one from the leader
  - symptoms: [divergence, lost-write]
    versions: ["3.9"]
    tests: [disk-errors]
    under: [disk-error, power-failure]
    log: Digests are not matching
    issue: a failed sync and a power failure leave a gap in the log
