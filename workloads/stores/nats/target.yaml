# A NATS JetStream key-value bucket with three replicas. Sources: `nats-server --help`, the manual
# (https://docs.nats.io) and experiments.
name: nats
about: a NATS JetStream key-value bucket, replicated with Raft
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: nats-server, about: "the server, such as `/opt/bin/nats-server`" }
  sync: { values: [always], about: "`always` syncs every write (sync_interval, since 2.10); the default is every 2 minutes" }
  reads: { default: any, values: [any, leader], about: "which servers serve reads; the client libraries create buckets with `any`" }
  value-size: { about: "the number of bytes to which clients pad each value" }
survives: kill
run: >-
  {program} --name {node} --addr {client.host} --port {client.port} --jetstream --store_dir {data}
  --config {folder}/nats.conf
include: [nats.conf]
files: { sync.conf: "jetstream: { }" }
when: { sync: { always: { survives: power-failure, files: { sync.conf: "jetstream: { sync_interval: always }" } } } }
version: "{program} --version"
on-disk: { log: "*/_js_/*.blk", data: "*/streams/*.blk", snapshot: "*/snapshots/*", metadata: "*/meta.inf" }
package: nats
# If servers of version 2.10 start simultaneously, half of the clusters fail to place the bucket.
one-by-one: first-start
ready: { log: Server is ready }
after: [{ driver: prepare }]
status: { driver: status }
leader: /leader
# Only the leader answers, so this is the number of entries that the server has not acknowledged to it.
lag: /lag
promote: { driver: promote, body: { candidates: "{node}" } }
driver: splitbrain-nats --reads {reads} [--value-size {value-size}]
can: [compare-and-set, delete]
conformance:
  # The bucket has three replicas. Version 2.9 loses compare-and-sets itself (nats-compare-and-set).
  # Version 2.10 sometimes fails to start or to catch up on a busy machine.
  - { nodes: 3, set: { version: 2.15.3, reads: leader }, loads: [compare-and-set, deletes] }
  - { nodes: 3, set: { version: 2.15.3 }, consistency: read-committed, loads: [register] }

explore:
  # Debian 12 has 2.9.10, which loses updates without any fault, and cannot sync every write.
  set: { version: 2.15.3, reads: leader }
  # A deposed leader still answers reads, so they can be stale.
  guarantees:
    - name: periodic-sync
      nodes: [3]
      consistency: serializable
      except:
        power-failure of majority: &unsynced files are synced only every two minutes
        disk-torn of majority: *unsynced
    - { name: sync-always, nodes: [3], consistency: serializable, set: { sync: always } }

bugs:
  - symptoms: [settled, came-back]
    versions: ["2.15"]
    under: [disk-error]
    log: Critical write error
    issue: a server stops replicating after a write error, apparently by design
  # docs/bugs.md describes this.
  - { symptoms: settled, log: Expected first catchup entry to be a snapshot, versions: ["2.15"], issue: a deposed leader takes minutes to catch up }
