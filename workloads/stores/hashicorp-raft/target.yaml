# A small key-value store on hashicorp/raft, the library behind Consul, Nomad and Vault. Its source is in server/.
name: hashicorp-raft
about: a key-value store on the Go library hashicorp/raft
set:
  snapshot-entries: { default: "8192", about: "the number of entries between snapshots, and of older entries that the log retains" }
  heartbeat-fast-path: { default: "true", values: ["true", "false"], about: whether heartbeats are handled outside the main thread }
  value-size: { about: "the number of bytes to which clients pad each value" }
run: >-
  raft-kv --id {node} --client {client} --peer {peer} --data {data}
  --members {all.node}={all.advertised} --snapshot-entries {snapshot-entries}
  --heartbeat-fast-path={heartbeat-fast-path}
version: raft-kv --version
package: hashicorp-raft
progress: true
on-disk: { log: raft.db, snapshot: "snapshots/*/state.bin", metadata: "snapshots/*/meta.json" }
snapshots: { set: { snapshot-entries: "50" } }
refuses:
  wipe: a Raft member must not come back under its old name without its data

status: { GET: /status }
role: /role
leader: /leader
epoch: /term
applied: /applied
committed: /committed
# The library stores a term before it reports it.
invariants: [election-safety, monotonic-epoch, monotonic-commit, durable-epoch]
promote:
  command: >-
    sh -c 'for address in {others.client}...; do curl -s -m 0.3 -X POST http://$address/transfer/{node}; done; true'

http:
  read: { POST: /, body: { op: read, key: "{key}", local: "{consistency}" }, value: /value }
  list: { POST: /, body: { op: list, key: "{key}", local: "{consistency}" }, values: /values }
  write: { POST: /, body: { op: write, key: "{key}", value: "{value}" } }
  compare-and-set:
    POST: /
    body: { op: swap, key: "{key}", expect: "{expect}", value: "{value}" }
    done: { /written: true }
    value: /value
    create: {}
consistency: { linearizable: false, local: true }
# The library returns these before it appends the entry.
fails:
  - { /error: node is not the leader }
  - { /error: leadership transfer in progress }
  - { /error: timed out enqueuing operation }
redirect: /leader

explore:
  guarantees:
    - nodes: [3, 1, 4, 5]
      except: { disk-flip: the log has no checksums }

bugs:
  - { symptoms: no-crash, tests: [crash-images], under: [disk-torn], log: invalid database, versions: ["1.7"], issue: bbolt does not survive a torn write while it creates its file }
