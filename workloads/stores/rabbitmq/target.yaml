# RabbitMQ 4 with a quorum queue or a classic queue. Sources: the manual (https://www.rabbitmq.com/docs:
# quorum queues, clustering, configuration) and experiments. Nodes look up each other's ports in epmd;
# peers.erl returns the ports of the proxies instead.
name: rabbitmq
about: RabbitMQ with a quorum queue or a classic queue; clients publish with confirms
set:
  queue: { default: quorum, values: [quorum, classic], about: "the type of the queue; a classic queue is on one node" }
  messages: { default: persistent, values: [persistent, transient], about: "whether publishers ask for messages that survive a restart" }
host: 127.0.0.1
services:
  epmd: { run: "epmd -address {client.host} -port {client.port}" }
before: ["sh {folder}/prepare.sh"]
run: sh {folder}/server.sh
env:
  HOME: "{folder}"
  ERL_EPMD_PORT: "{epmd.client.port}"
  PEERS: "{others.node}={others.dial}"
  RABBITMQ_NODENAME: "{node}@localhost"
  RABBITMQ_DIST_PORT: "{peer.port}"
  RABBITMQ_CONFIG_FILE: "{folder}/rabbitmq.conf"
  RABBITMQ_CONF_ENV_FILE: "{folder}/none"
  RABBITMQ_ENABLED_PLUGINS_FILE: "{folder}/plugins"
  RABBITMQ_MNESIA_BASE: "{data}"
  RABBITMQ_LOGS: "-"
  # Avoids a wrapper shell that would survive a kill of the server.
  RUNNING_UNDER_SYSTEMD: "true"
  RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: >-
    -pa {folder} -epmd_module peers -start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +S 2:2 +sbwt none
# A quorum queue has its replicas on the nodes that are in the cluster when it is declared.
after:
  - command: sh {folder}/joined.sh {all.folder}/stdout.log...
  - driver: prepare
# Start-up is CPU-bound, and takes 10 s on two idle cores.
start-timeout: 150s
exits: [0]
on-disk: { log: "*/quorum/*.wal", data: "*/quorum/*.segment", metadata: "*/quorum/*.dets" }
version: sh {folder}/version.sh
install: "install it: scripts/install-targets.sh rabbitmq"

driver: splitbrain-rabbitmq --queue {queue} --messages {messages}
can: [atomic-list, list-append]
conformance:
  # A queue has no registers, and can be read only after the load.
  - { loads: [append-only] }
  - { set: { queue: classic, messages: transient }, loads: [append-only] }

include: [prepare.sh, server.sh, joined.sh, version.sh, rabbitmq.conf, peers.erl]
files: { plugins: "[]." }
vars: { DIR: "{folder}", FIRST_DIR: "{n1.folder}", NODE: "{node}", COOKIE: "{cluster.password}" }
