# antietcd 1.3, an etcd replacement in JavaScript (npm package antietcd). Clients and nodes use the
# same port. It speaks etcd's JSON gateway with small differences: numbers are numbers, compared values
# are plain text, and a comparison has no `result`. By default reads can be stale; here they must not be.
name: antietcd
about: antietcd, a replacement for etcd in JavaScript
run: >-
  antietcd --ip {client.host} --port {client.port} --data {data}/db.gz --node_id {node}
  --cluster_key {cluster} --cluster {all.node}=http://{all.dial}
  --stale_read {stale-reads} --election_timeout 1000 --heartbeat_timeout 200 --leadership_timeout 600
set: { stale-reads: 0 }
before: ["mkdir -p {data}"]
package: antietcd
crash: ["Error: BUG:"]

status: { POST: /v3/maintenance/status, body: {} }
leader: /leader
role: /raftState
epoch: /raftTerm
# Its election is not that of Raft, and keeps nothing on disk.
invariants: []

http:
  read:
    POST: /v3/kv/range
    body: { key: "{key:base64}", serializable: "{consistency}" }
    value: /kvs/0/value:base64
  write:
    POST: /v3/kv/put
    body: { key: "{key:base64}", value: "{value:base64}" }
  compare-and-set:
    POST: /v3/kv/txn
    body:
      compare: [{ key: "{key:base64}", target: VALUE, value: "{expect}" }]
      success: [{ request_put: { key: "{key:base64}", value: "{value:base64}" } }]
      failure: [{ request_range: { key: "{key:base64}" } }]
    done: { /succeeded: true }
    value: /responses/0/response_range/kvs/0/value:base64
    absent: { /responses/0/response_range: "*", /responses/0/response_range/kvs/0: "" }
    create:
      body:
        compare: [{ key: "{key:base64}", target: CREATE, create_revision: 0 }]
        success: [{ request_put: { key: "{key:base64}", value: "{value:base64}" } }]
        failure: [{ request_range: { key: "{key:base64}" } }]
consistency: { linearizable: false, local: true }
# A request that failed at another node can be answered with status 200.
ok: { /header: "*" }
fails:
  - { status: [400, 501] }
  - { status: 503, text: Quorum not available }
  - { status: 503, text: Leader is unavailable }

explore:
  # A single node never elects itself.
  guarantees: [{ nodes: [3, 5] }]

# docs/bugs.md describes this. The lost writes have no entry, because we have not explained all of them.
bugs:
  - { symptoms: no-crash, log: "Error: BUG: revision", issue: a new leader drops the locks that a change still holds }
