# A key-value bucket of NATS JetStream with three replicas. Sources: `nats-server --help`, the manual
# (https://docs.nats.io) and runs.
name: nats
about: a key-value bucket of NATS JetStream, replicated by Raft
set:
  program: { default: nats-server, about: "the server, such as `nats-2.10`" }
  sync: { values: [always], about: "`always` syncs every write (sync_interval, since 2.10); the default is every 2 minutes" }
  reads: { default: any, values: [any, leader], about: "who answers reads; the client libraries make buckets with `any`" }
run: >-
  {program} --name {node} --addr {client.host} --port {client.port} --jetstream --store_dir {data}
  --config {folder}/nats.conf
files:
  # Servers tell each other where to connect. That would lead past the proxies, so they name a port at
  # which nothing listens, and keep to the routes that they are given.
  nats.conf: |
    include ./sync.conf
    authorization: { token: "{cluster.password}" }
    cluster: {
      name: splitbrain
      listen: "{peer}"
      advertise: "{peer.host}:1"
      no_advertise: true
      authorization: { user: route, password: "{cluster.password}" }
      routes: [
        "nats://route:{cluster.password}@{others.dial}"
      ]
    }
  sync.conf: "jetstream: { }"
when: { sync: { always: { files: { sync.conf: "jetstream: { sync_interval: always }" } } } }
version: "{program} --version"
on-disk: { log: "*/_js_/*.blk", data: "*/streams/*.blk", snapshot: "*/snapshots/*", metadata: "*/meta.inf" }
install: "install it: scripts/install-targets.sh nats (or nats-2.10)"
# Where servers of version 2.10 start at the same moment, half of the clusters find no place for a bucket.
one-by-one: true
ready: { log: Server is ready }
after: [{ driver: prepare }]
status: { driver: status }
leader: /leader
committed: /last
applied: /applied
driver: splitbrain-nats --reads {reads}
can: [compare-and-set, delete]
