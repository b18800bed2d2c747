# Apache Kafka 4.3 in KRaft mode: brokers, and one controller as the last node. Each log is a partition of
# one topic, with a replica on every broker. Sources: the manual (https://kafka.apache.org/43/), and experiments.
name: kafka
about: Kafka; each partition has a leader and in-sync replicas, and a controller elects the leaders
nodes: 4
kinds:
  - { name: broker }
  - { name: controller, nodes: 1, clients: false, data: false, ready: { log: Kafka Server started } }
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  acks: { default: all, values: [all, "1"], about: "acks: whether the leader waits for the in-sync replicas" }
  min-in-sync: { default: "1", about: "min.insync.replicas: with fewer in-sync replicas, `acks: all` is refused" }
  unclean-election:
    default: "false"
    values: ["false", "true"]
    about: "unclean.leader.election.enable: whether a replica that is not in sync may become the leader"
  flush-messages: { default: "", about: "flush.messages: sync the log after this many messages; by default never" }
  retries: { default: "true", values: ["true", "false"], about: "whether a producer resends a message after an error" }
  idempotence:
    default: "true"
    values: ["true", "false"]
    about: "enable.idempotence: whether brokers recognize a resent message; needs `acks: all`"
  partitions: { default: "4", about: "the number of partitions, at least the workload's `logs`" }
  session-timeout-ms: { default: "3000", about: "broker.session.timeout.ms; Kafka's default is 9000" }
  replica-lag-ms: { default: "5000", about: "replica.lag.time.max.ms; Kafka's default is 30000" }
# Brokers rely on replication, and by default never sync their logs.
survives: kill
run: sh {folder}/start.sh {folder}/{kind}.properties
before: ["sh {folder}/format.sh"]
timeouts: { start: 120s }
exits: [143]
on-disk: { log: "splitbrain-*/*.log", metadata: "__cluster_metadata-0/*.log" }
version: env KAFKA={installed} sh -c 'basename "$KAFKA"/lib/kafka_2.13-*.jar .jar | cut -d- -f2'
package: kafka

include: [start.sh, format.sh, jvm.options, broker.properties, controller.properties]
vars: { DIR: "{folder}", DATA: "{data}", KAFKA: "{installed}", ID: "{id}" }

after: [{ driver: prepare }]
status: { driver: status }
replicas: /partitions
group: /name
role: /role
epoch: /leader_epoch
applied: /log_end_offset
committed: /high_watermark
# An unclean election lowers the high watermark, and a broker can report old metadata.
invariants: []
owner: { driver: owner }

driver: >-
  splitbrain-kafka --brokers {broker.id} --partitions {partitions} --acks {acks} --retries {retries} --idempotence {idempotence}
  min.insync.replicas={min-in-sync} unclean.leader.election.enable={unclean-election} [flush.messages={flush-messages}]
redirect: driver
can: [log]
conformance:
  # One broker and the controller.
  - { nodes: 2, loads: [log] }
  - nodes: 2
    set: { acks: "1", retries: "false", idempotence: "false", unclean-election: "true" }
    loads: [log]

explore:
  set: { min-in-sync: 2, flush-messages: 1 }
  guarantees:
    - nodes: [4]
      workloads: [log]
      skip:
        all-restart-one-late: no broker is only a follower
        victim-leads: a broker that has restarted is not in sync, and cannot lead (see the suite kafka-in-sync)
