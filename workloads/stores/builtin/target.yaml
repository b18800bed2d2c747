# The built-in store. Its API is explained in node/http-api.md.
name: store
about: "the built-in store: one leader, one per shard, many or none; every safeguard can be switched off"
set:
  profile: { default: raft, about: a named set of all safeguards }
  bug: { about: "a seeded bug, activated in the store's code" }
  value-size: { values: [0..65536], about: "the number of bytes to which clients pad each value" }
  writes:
    values: [timed-statements]
    about: every write is sent as a statement, which the store only runs until the client's timeout
  weak-reads:
    values: [as-local]
    about: >-
      session reads and bounded reads are sent as local reads, without a position or a maximum age
  restart:
    values: [without-peers]
    about: the operator restarts a node without `--peer`, and corrects that only if the node refuses
  segment-bytes: { about: "the log segment size, if not 16 MiB" }
  spares:
    values: ["1", "2"]
    about: number of spare nodes that the `membership` fault can add

# `--dial` keeps a member behind its proxy after `add` has announced its own address.
run: >-
  {splitbrain} node --id {node} --cluster {cluster} --data-dir {data}
  --client-listen {client} --peer-listen {peer}
  --profile {profile} [--bug {bug}] [--segment-bytes {segment-bytes}] [--set={set}...]
  [--peer={others.node}={others.dial}...]
  [--dial={others.node}={others.dial}...] [--dial={spares.node}={spares.dial}...]
spare: >-
  {splitbrain} node --id {node} --cluster {cluster} --data-dir {data}
  --client-listen {client} --peer-listen {peer}
  --profile {profile} [--bug {bug}] [--segment-bytes {segment-bytes}] [--set={set}...]
  [--dial={others.node}={others.dial}...] [--dial={spares.node}={spares.dial}...] --join
check: "{splitbrain} node --predict {nodes} --profile {profile} [--bug {bug}] [--set={set}...]"
version: "{splitbrain} --version"
on-disk: { log: "log/*.log", snapshot: snapshot, metadata: log/first }
snapshots: { set: { snapshot-entries: "50", segment-bytes: "16384" }, few-keys: true }
disk: --disk-faults {folder}

status: { GET: /status }
role: /role
leader: /leader
epoch: /epoch
applied: /applied
committed: /committed
voters: /voters
learners: /learners
promote: { POST: /promote }
add: { POST: /members, body: { node: "{member}", peer: "{member.peer}" } }
remove: { DELETE: "/members/{member}" }

http:
  read: { GET: "/kv/{key}?consistency={consistency}", value: /value }
  write: { PUT: "/kv/{key}", body: { value: "{value}" } }
  delete: { DELETE: "/kv/{key}" }
  list: { GET: "/kv?prefix={key}&consistency={consistency}", values: /entries/*/1 }
  compare-and-set:
    POST: "/compare-and-set/{key}"
    body: { expect: "{expect}", value: "{value}" }
    done: { /swapped: true }
    value: /observed
    create: {}
  increment: { POST: "/increment/{key}", body: { by: "{by:number}" }, value: /value }
  add: { POST: "/increment/{key}", body: { by: "{by:number}" } }
  append: { POST: "/append/{key}", body: { value: "{value}" } }
  read-list: { GET: "/kv/{key}?consistency={consistency}", values: /value }
  transaction:
    POST: /transaction
    body: { compare: "{conditions}", success: "{then}", failure: "{else}" }
    condition: { key: "{key}", value: "{value}" }
    steps:
      read: { get: { key: "{key}" } }
      read-list: { get: { key: "{key}" } }
      write: { put: { key: "{key}", value: "{value}" } }
      delete: { delete: { key: "{key}" } }
      increment: { increment: { key: "{key}", by: "{by:number}" } }
      append: { append: { key: "{key}", value: "{value}" } }
    done: { /succeeded: true }
    results: /results
    value: /value
  acquire:
    POST: "/lock/{key}"
    body: { holder: "{holder}", ttl_ms: "{ttl-ms:number}" }
    done: { /acquired: true }
    holder: /holder
    token: /token
  renew:
    PUT: "/lock/{key}"
    body: { holder: "{holder}", token: "{token:number}" }
    done: { /renewed: true }
  release:
    DELETE: "/lock/{key}?holder={holder}&token={token}"
    done: { /released: true }
  write-guarded:
    PUT: "/resource/{key}"
    headers: { fencing-token: "{token}" }
    body: { value: "{value}" }
    refused: { /error: stale-token }
  read-guarded: { GET: "/resource/{key}?consistency={consistency}", value: /value }
  watch:
    GET: "/watch?prefix={key}&from={from}&wait-ms={wait-ms}"
    results: /events
    revision: /revision
    key: /key
    value: /value
    compacted: /compacted
  # A log is the history of one key, and its offsets are revisions.
  send: { PUT: "/kv/{key}", body: { value: "{value}" }, offset: /index }
  poll:
    GET: "/watch?prefix={key}&from={from}&consistency=linearizable"
    ok: { /events: "*" }
    results: /events
    offset: /revision
    value: /value
headers: { splitbrain-timeout-ms: "{timeout-ms}" }
once: Idempotency-Key
consistency:
  linearizable: linearizable
  local: local
  session: "session&after={seen}"
  bounded: "bounded&max-staleness-ms={max-staleness-ms}"
fails: [{ /definite: true }]
reason: /error
seen: /gtid

when:
  # Without a single leader there is no common log: no roles, positions or atomic operations.
  leaders:
    many: &many
      leaders: many
      snapshots: { few-keys: false }
      timeouts: { settle: 10s }
      role: null
      leader: null
      epoch: null
      applied: null
      committed: null
      voters: null
      learners: null
      promote: null
      add: null
      remove: null
      spare: null
      once: null
      seen: null
      consistency: { session: null, bounded: null }
      http:
        read-siblings: &read-siblings
          GET: "/siblings/{key}?consistency={consistency}"
          values: /values
          context: /context
        write-siblings: &write-siblings
          PUT: "/siblings/{key}"
          body: { value: "{value}", context: "{context}" }
        add: { POST: "/add/{key}" }
        compare-and-set: null
        append: null
        read-list: null
        transaction: null
        acquire: null
        renew: null
        release: null
        write-guarded: null
        read-guarded: null
        watch: null
        send: null
        poll: null
    none: &none
      leaders: none
      snapshots: { few-keys: false }
      timeouts: { settle: 10s }
      role: null
      leader: null
      epoch: null
      applied: null
      committed: null
      voters: null
      learners: null
      promote: null
      add: null
      remove: null
      spare: null
      once: null
      seen: null
      consistency: { session: null, bounded: null }
      no-replica: { /error: no-replica }
      http:
        read-siblings: *read-siblings
        write-siblings: *write-siblings
        add: { POST: "/add/{key}" }
        list: null
        increment: null
        compare-and-set: null
        append: null
        read-list: null
        transaction: null
        acquire: null
        renew: null
        release: null
        write-guarded: null
        read-guarded: null
        watch: null
        send: null
        poll: null
  # Each shard has its own log, so nothing that refers to one order of all writes exists.
  shards:
    "*": &shards
      replicas: /replicas
      group: /group
      owner: { GET: "/shards/owner/{key}", group: /group }
      # The bounds are hash slots, and also keys. Each of four groups keeps some slots.
      tasks:
        reshard:
          steps:
            - { POST: /shards/move, body: { start: "", end: a000, to: g2 } }
            - { POST: /shards/move, body: { start: e000, to: g1 } }
          observe: { GET: /shards/owner/r4 }
      voters: null
      learners: null
      promote: null
      add: null
      remove: null
      spare: null
      once: null
      seen: null
      consistency: { session: null }
      http: { watch: null, send: null, poll: null }
  partitioning:
    range:
      tasks:
        move-registers:
          steps: [{ POST: /shards/move, body: { start: r, end: s, to: g1 } }]
          observe: { GET: /shards/owner/r4 }
  fsync:
    always: { survives: power-failure }
    "*": &unsynced { survives: kill }
  profile:
    redis-sentinel: *unsynced
    kafka-isr: *unsynced
    sharded: *shards
    redis-cluster: *shards
    leased-ranges: *shards
    multi-leader: *many
    leaderless: *none
    couchdb: *many
    mysql-circular: *many
    cassandra-one: *none
    cassandra-quorum: *none
    sloppy-siblings: *none
    sloppy-counters: *none
  writes:
    timed-statements:
      http:
        write:
          PUT: null
          POST: /statement
          body: { statement: "set {key} = {value} where now() < {deadline-us}", value: null }
          # The statement was evaluated after the client's deadline, so nothing was written.
          fails: [{ status: 200, /value: "" }]
  restart:
    without-peers:
      run: >-
        sh {folder}/forgetful-operator.sh {splitbrain} node --id {node} --cluster {cluster} --data-dir {data}
        --client-listen {client} --peer-listen={peer} --profile {profile} [--set={set}...]
        [--peer={others.node}={others.dial}...]
      files:
        forgetful-operator.sh: |
          # Starts the node whose command line is in the arguments. At a restart the operator forgets `--peer`
          # and `--peer-listen`, and corrects that only if the node refuses to start.

          start_without_peers() (
            for argument; do
              shift
              case $argument in --peer*) ;; *) set -- "$@" "$argument" ;; esac
            done
            exec "$@"
          )

          if [ -e "$(dirname "$0")/started" ]; then
            start_without_peers "$@"
            code=$?
            [ $code = 2 ] || exit $code
          fi
          touch "$(dirname "$0")/started"
          exec "$@"
  weak-reads: { as-local: { consistency: { session: local, bounded: local } } }
  routing: { redirect: { redirect: /leader } }
  election:
    lease:
      services:
        locks:
          run: >-
            {splitbrain} node --id n1 --cluster {cluster}-locks --data-dir {data}
            --client-listen {client} --profile raft
          ready: { GET: /status, ok: { /role: leader } }
      run: >-
        {splitbrain} node --id {node} --cluster {cluster} --data-dir {data}
        --client-listen {client} --peer-listen {peer}
        --profile {profile} [--bug {bug}] [--segment-bytes {segment-bytes}] [--set={set}...]
        [--peer={others.node}={others.dial}...] --lock-service http://{locks.dial}

explore:
  # The default margin of a lease covers one clock that is one and a half times as fast as another.
  max-drift: 30%
  guarantees:
    # All workloads but `log`, whose messages expire with each snapshot.
    - nodes: [3, 1, 4, 5]
      workloads: [register, set, append, counter, bank, queue, lock, sessions, bounded-reads, deletes, idempotent-retry, siblings, watch, jobs, unique-ids]
