# Apache Cassandra 5.0, with every node a replica of every key. Sources: the manual
# (https://cassandra.apache.org/doc/5.0/), the source code, and experiments. A node advertises its listen
# address, so each needs its own network namespace.
name: cassandra
about: Cassandra; no leader, and any node coordinates a request
leaders: none
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  reads: { default: one, values: [one, quorum, all], about: "the read consistency level" }
  writes: { default: one, values: [one, quorum, all], about: "the write consistency level" }
  lwt:
    default: "false"
    values: ["false", "true"]
    about: "whether every write is a lightweight transaction, and every read has the level SERIAL"
  paxos: { default: v1, values: [v1, v2], about: "paxos_variant: the protocol of lightweight transactions" }
  timestamps:
    default: server
    values: [server, client]
    about: "whose clock gives a write its timestamp: the coordinator's, or the one that all clients share"
  read-repair:
    default: blocking
    values: [blocking, none]
    about: "read_repair: whether a read writes the newest value back before responding"
  hints: { default: "true", values: ["true", "false"], about: "hinted_handoff_enabled" }
  internode-timeout:
    default: "true"
    values: ["true", "false"]
    about: "internode_timeout: whether a node drops messages that have expired by the sender's clock"
  gc-grace: { default: "864000", about: "gc_grace_seconds: how long a tombstone is kept" }
  sync:
    default: periodic
    values: [periodic, batch]
    about: "commitlog_sync: every 10 s, or before a write is acknowledged"
  converges:
    default: "true"
    values: ["true", "false"]
    about: whether the replicas must converge; only a repair guarantees that
  options: { about: "extra Java options, such as `-Dcassandra.settings.write_request_timeout=5s`" }
survives: kill
run: sh {folder}/start.sh [{options}...]
links: namespaces
# Hints are replayed within about 20 s.
timeouts: { start: 180s, settle: 45s }
exits: [143]
on-disk: { log: "commitlog/*.log", data: "data/splitbrain/*/*-Data.db" }
version: java -cp {installed}/lib/* org.apache.cassandra.tools.GetVersion
package: cassandra

include: [start.sh, cassandra.yaml, jvm.options, logback.xml]
vars: { DIR: "{folder}", DATA: "{data}", JARS: "{installed}/lib", SYNC: "{sync}" }

ready: { driver: status }
after: [{ driver: prepare }]
after-each: [{ driver: prepare }]

driver: >-
  splitbrain-cassandra --replicas {nodes} --reads {reads} --writes {writes} --lwt {lwt}
  --timestamps {timestamps} --read-repair {read-repair} --gc-grace {gc-grace}
can: [delete, local-read]
conformance:
  - { loads: [deletes] }
  - { set: { reads: quorum, writes: quorum, timestamps: client, read-repair: none }, loads: [deletes] }
  - { set: { reads: all, writes: all, lwt: "true" }, loads: [compare-and-set], duration: 10s }
when:
  sync:
    batch: { survives: power-failure }
  converges:
    "false": { can: [delete] }
  lwt:
    "true": { can: [compare-and-set, delete, local-read] }

explore:
  set: { reads: quorum, writes: quorum, timestamps: client, sync: batch, converges: "false" }
  guarantees: [{ nodes: [3], consistency: regular }]
