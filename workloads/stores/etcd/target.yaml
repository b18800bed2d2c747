# etcd 3.4 and later, through the JSON gateway of its v3 API. Sources: the API reference (`/v3/kv`,
# `/v3/maintenance/status`) and `etcd --help`. A member advertises one address to all its peers.
name: etcd
about: etcd, through its v3 JSON gateway
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: etcd, about: "the server, such as `/opt/bin/etcd`" }
  options: { about: "extra etcd options, such as `--heartbeat-interval=50 --election-timeout=500`" }
  value-size: { about: "the number of bytes to which clients pad each value" }
  snapshot:
    default: caught-up
    values: [caught-up, as-is]
    about: whether the member that is backed up must have caught up first
  election-timeout: { about: "the election timeout in milliseconds, at least 250; heartbeats are then sent every 50 ms" }
  snapshot-count: { about: "the number of entries after which a member saves a snapshot" }
  spares: { values: ["1", "2"], about: "number of spare nodes that the `membership` fault can add" }
run: >-
  {program} --name {node} --data-dir {data}
  --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{advertised}
  --listen-client-urls http://{client} --advertise-client-urls http://{client}
  --initial-cluster {all.node}=http://{all.advertised}
  --initial-cluster-token {cluster} --initial-cluster-state new --logger zap
  [--heartbeat-interval=50 --election-timeout={election-timeout}] [{options}...] [--snapshot-count={snapshot-count}]
spare: >-
  sh {folder}/members.sh start {program} --name {node} --data-dir {data}
  --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{advertised}
  --listen-client-urls http://{client} --advertise-client-urls http://{client}
  --initial-cluster-token {cluster} --initial-cluster-state existing --logger zap
  [--heartbeat-interval=50 --election-timeout={election-timeout}] [{options}...] [--snapshot-count={snapshot-count}]
version: "{program} --version"
package: etcd
client-port: 2379
progress: true
on-disk: { log: "member/wal/*.wal", data: member/snap/db, snapshot: "member/snap/*.snap" }
# A leader keeps the 5000 entries before its snapshot in memory, but not across a restart.
snapshots: { set: { snapshot-count: "50" }, behind: 120, restart-others: true, log: applying snapshot }
refuses:
  wipe: a member that has lost its data does not start again; it must be replaced by a new one
  promote: in etcd only the leader can hand over its leadership; no other member can be told to lead

backup: sh {folder}/backup.sh
# "Disaster recovery" in the manual. A linearizable read succeeds only when the member has all acknowledged writes.
restore:
  save: >-
    sh -c 'etcdctl --endpoints http://{client} get x && etcdctl --endpoints http://{client} snapshot save {backup}'
  before:
    - >-
      sh -c '"$(command -v etcdutl || echo etcdctl)" "$@"' - snapshot restore {backup} --name {node} --data-dir {data}
      --initial-cluster {all.node}=http://{all.advertised} --initial-cluster-token {cluster}-restored
      --initial-advertise-peer-urls http://{advertised}
include: [backup.sh, compact.sh, members.sh]
vars:
  DIR: "{folder}"
  DATA: "{data}"
  NODE: "{node}"
  CLIENT: "{client}"
  ADVERTISED: "{advertised}"
  OTHERS: "{others.client}... {spares.client}..."
  PROGRAM: "{program}"
  SNAPSHOT: "{snapshot}"

status: { POST: /v3/maintenance/status, body: {} }
id: /header/member_id
leader: /leader
epoch: /raftTerm
applied: /raftAppliedIndex
committed: /raftIndex
# `raftTerm` can be the term of the last applied entry, so a new leader may report that of the old one.
invariants: [monotonic-commit]

# "Runtime reconfiguration" in the manual.
members: { command: "sh {folder}/members.sh list" }
voters: /voters
learners: /learners
add: { POST: /v3/cluster/member/add, body: { peerURLs: ["http://{member.advertised}"], isLearner: true } }
promote-learner: { command: "sh {folder}/members.sh promote {member.advertised}" }
remove: { command: "sh {folder}/members.sh remove {member.advertised}" }
# 2 is a panic: a member that has just been removed does not survive a status request (see docs/stores/etcd.md).
exits-when-removed: [0, 2]
rejoin-empty: true

http:
  read:
    POST: /v3/kv/range
    body: { key: "{key:base64}", serializable: "{consistency}" }
    value: /kvs/0/value:base64
  write:
    POST: /v3/kv/put
    body: { key: "{key:base64}", value: "{value:base64}" }
  delete:
    POST: /v3/kv/deleterange
    body: { key: "{key:base64}" }
  list:
    POST: /v3/kv/range
    body: { key: "{key:base64}", range_end: "{after:base64}", serializable: "{consistency}" }
    values: /kvs/*/value:base64
  compare-and-set:
    POST: /v3/kv/txn
    body:
      compare: [{ key: "{key:base64}", target: VALUE, result: EQUAL, value: "{expect:base64}" }]
      success: [{ request_put: { key: "{key:base64}", value: "{value:base64}" } }]
      failure: [{ request_range: { key: "{key:base64}" } }]
    done: { /succeeded: true }
    value: /responses/0/response_range/kvs/0/value:base64
    absent: { /responses/0/response_range: "*", /responses/0/response_range/kvs/0: "" }
    # A comparison with the value of an absent key never holds.
    create:
      body:
        compare: [{ key: "{key:base64}", target: CREATE, result: EQUAL, create_revision: "0" }]
        success: [{ request_put: { key: "{key:base64}", value: "{value:base64}" } }]
        failure: [{ request_range: { key: "{key:base64}" } }]
  transaction:
    POST: /v3/kv/txn
    body: { compare: "{conditions}", success: "{then}", failure: "{else}" }
    condition: { key: "{key:base64}", target: VALUE, result: EQUAL, value: "{value:base64}" }
    missing: { key: "{key:base64}", target: CREATE, result: EQUAL, create_revision: "0" }
    steps:
      read: { request_range: { key: "{key:base64}" } }
      write: { request_put: { key: "{key:base64}", value: "{value:base64}" } }
      delete: { request_delete_range: { key: "{key:base64}" } }
    done: { /succeeded: true }
    results: /responses
    value: /response_range/kvs/0/value:base64
  watch:
    POST: /v3/watch
    body: { create_request: { key: "{key:base64}", range_end: "{after:base64}", start_revision: "{from}" } }
    ok: { /result/header: "*" }
    results: /result/events
    revision: /kv/mod_revision
    key: /kv/key:base64
    value: /kv/value:base64
    compacted: /result/compact_revision
  # A lock is a key with a lease, and its token is the revision that created the key. etcd only lengthens a time to
  # live: to at least 1.5 election timeouts, and again whenever a new leader takes over.
  acquire:
    prepare: { POST: /v3/lease/grant, body: { TTL: "{ttl-s}" }, value: /ID }
    POST: /v3/kv/txn
    body:
      compare: [{ key: "{key:base64}", target: CREATE, result: EQUAL, create_revision: "0" }]
      success:
        - { request_put: { key: "{key:base64}", value: "{holder:base64}", lease: "{prepared}" } }
        - { request_range: { key: "{key:base64}" } }
      # The lock is the second result either way.
      failure: [{ request_range: { key: "{key:base64}" } }, { request_range: { key: "{key:base64}" } }]
    done: { /succeeded: true }
    token: /responses/1/response_range/kvs/0/create_revision
    holder: /responses/1/response_range/kvs/0/value:base64
  renew:
    prepare:
      POST: /v3/kv/txn
      body:
        compare: [{ key: "{key:base64}", target: CREATE, result: EQUAL, create_revision: "{token}" }]
        success: [{ request_range: { key: "{key:base64}" } }]
      done: { /succeeded: true }
      value: /responses/0/response_range/kvs/0/lease
    POST: /v3/lease/keepalive
    body: { ID: "{prepared}" }
    # An expired lease has no `TTL`. That outcome is unknown, because its key may not be deleted yet.
    ok: { /result/TTL: "*" }
  release:
    POST: /v3/kv/txn
    body:
      compare: [{ key: "{key:base64}", target: CREATE, result: EQUAL, create_revision: "{token}" }]
      success: [{ request_delete_range: { key: "{key:base64}" } }]
    done: { /succeeded: true }
  # The key `token/g0` holds the highest token that `g0` has seen; `dG9rZW4v` is `token/` in Base64.
  write-guarded:
    POST: /v3/kv/txn
    body:
      compare: [{ key: "dG9rZW4v{key:base64}", target: VALUE, result: GREATER, value: "{padded-token:base64}" }]
      failure:
        - { request_put: { key: "dG9rZW4v{key:base64}", value: "{padded-token:base64}" } }
        - { request_put: { key: "{key:base64}", value: "{value:base64}" } }
    refused: { /succeeded: true }
  read-guarded:
    POST: /v3/kv/range
    body: { key: "{key:base64}", serializable: "{consistency}" }
    value: /kvs/0/value:base64
consistency: { linearizable: false, local: true }
ok: { /header: "*" }
# etcd returns both errors before it changes anything. Since 3.6, an error has no field `error`.
fails:
  - { /message: "etcdserver: too many requests" }
  - { /message: "etcdserver: requested lease not found" }

# "Maintenance" in the manual.
tasks:
  compact: { steps: ["sh {folder}/compact.sh run"], observe: "sh {folder}/compact.sh show" }
  defragment:
    steps: [{ POST: /v3/maintenance/defragment, body: {} }]
    observe: stat -c "%i %w" {data}/member/snap/db
explore:
  set: { election-timeout: 300 }
  up-alone: is starting a new election
  guarantees:
    - nodes: [3, 1, 4, 5]
      except: { disk-flip: the database file has no checksums }

# docs/bugs.md describes them.
bugs:
  - { symptoms: [lock-lost, two-holders], under: [pause], log: failed to revoke lease, versions: ["3.4.23", "3.6.17"], issue: "https://github.com/etcd-io/etcd/issues/15247" }
  - { symptoms: stale-read, tests: [late-responses], versions: ["3.0 to 3.4.41", "3.5.0 to 3.5.27", "3.6.0 to 3.6.8"], issue: "https://github.com/etcd-io/etcd/issues/20418" }
  - { symptoms: duplicate, log: applying snapshot, versions: ["3.4.23"], issue: "https://github.com/etcd-io/etcd/issues/15271" }
  # Only a snapshot file that is left over after a restart is logged with this ending.
  - { symptoms: [divergence, aborted-read, stale-read], under: [power-failure], log: '.snap.db"}', versions: ["3.6.17", "3.6.18"], issue: a power failure undoes a received snapshot }
  - { symptoms: came-back, tests: [crash-images], log: '"commit-index":0}', versions: ["3.4.3 to 3.7.5"], issue: "https://github.com/etcd-io/etcd/issues/12578" }
  - { symptoms: no-crash, tests: [crash-images], under: [disk-torn], log: invalid freelist page, versions: ["3.4.3 to 3.7.5"], issue: &torn-db "https://github.com/etcd-io/etcd/issues/16596" }
  - { symptoms: no-crash, tests: [crash-images], under: [disk-torn], log: failed to open database, versions: ["3.4.3 to 3.7.5"], issue: *torn-db }
  - { symptoms: no-crash, tests: [crash-images], under: [disk-torn], log: "SIGBUS: bus error", versions: ["3.4.3 to 3.7.5"], issue: *torn-db }
  - { symptoms: no-crash, tests: [disk-errors], under: [disk-error, power-failure], log: "Was the raft log corrupted, truncated, or lost?", versions: ["3.4 to 3.5.0"], issue: a failed sync and a power failure shorten the log }
