# RabbitMQ 4 with a quorum queue or a classic queue. Sources: the manual (https://www.rabbitmq.com/docs:
# quorum queues, clustering, configuration) and experiments. Nodes look up each other's ports in epmd,
# so each needs its own network namespace.
name: rabbitmq
about: RabbitMQ with a quorum queue or a classic queue; clients publish with confirms
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  queue: { default: quorum, values: [quorum, classic], about: "the queue type; a classic queue is on one node" }
  messages: { default: persistent, values: [persistent, transient], about: "whether publishers ask for messages that survive a restart" }
links: namespaces
sidecars: { epmd: epmd }
before: ["sh {folder}/prepare.sh"]
run: sh {folder}/server.sh
env:
  HOME: "{folder}"
  RABBITMQ_NODENAME: "{node}@{client.host}"
  RABBITMQ_USE_LONGNAME: "true"
  RABBITMQ_CONFIG_FILE: "{folder}/rabbitmq.conf"
  RABBITMQ_CONF_ENV_FILE: "{folder}/none"
  RABBITMQ_ENABLED_PLUGINS_FILE: "{folder}/plugins"
  RABBITMQ_MNESIA_BASE: "{data}"
  RABBITMQ_LOGS: "-"
  # Avoids a wrapper shell that would survive a kill of the server.
  RUNNING_UNDER_SYSTEMD: "true"
  RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: -start_epmd false +S 2:2 +sbwt none
# A quorum queue has its replicas on the nodes that are in the cluster when it is declared.
after:
  - command: sh {folder}/joined.sh {all.folder}/stdout.log...
  - driver: prepare
# Start-up is CPU-bound, and takes 10 s on two idle cores.
timeouts: { start: 150s }
exits: [0]
on-disk: { log: "*/quorum/*.wal", data: "*/quorum/*.segment", metadata: "*/quorum/*.dets" }
version: sh {folder}/version.sh
package: rabbitmq

driver: splitbrain-rabbitmq --queue {queue} --messages {messages}
can: [atomic-list, list-append]
conformance:
  # A queue has no registers, and can be read only after the load.
  - { loads: [append-only] }
  - { set: { queue: classic, messages: transient }, loads: [append-only] }

include: [prepare.sh, server.sh, joined.sh, version.sh, rabbitmq.conf]
files: { plugins: "[]." }
vars: { DIR: "{folder}", COOKIE: "{cluster.password}" }

explore:
  # A read drains the queue, which never ends while clients publish.
  guarantees: [{ nodes: [3], workloads: [set: { lists: 0 }] }]

# docs/bugs.md describes these.
bugs:
  - symptoms: lost-write
    versions: ["4.2"]
    under: [disk-error]
    log: "ra_log_wal,flush_pending"
    issue: "https://github.com/rabbitmq/ra/pull/592"
  - { symptoms: no-crash, under: [disk-error, power-failure], log: not_a_dets_file, versions: ["4.2"], issue: a failed sync and a power failure damage meta.dets }
