# One Redis server that syncs every write, through the Redis protocol and without a driver.
#
#   splitbrain install redis
#   splitbrain run redis-resp/suite.yaml
#
# With `--set log=no`, it keeps no log, and the suite finds lost writes.
suite: redis-resp
target:
  nodes: 1
  package: redis
  set: { log: "yes", value-size: "" }
  before: ["mkdir -p {data}"]
  run: >-
    redis-server --bind {client.host} --port {client.port} --protected-mode no --dir {data}
    --requirepass {cluster.password} --appendonly {log} --appendfsync always --save ""
  login: { resp: "AUTH {cluster.password}" }
  status: { resp: INFO replication }
  role: /role

  resp:
    read: GET {key}
    write: SET {key} {value}
    delete: DEL {key}
    increment: INCRBY {key} {by}
    append: RPUSH {key} {value}
    read-list: LRANGE {key} 0 -1
    transaction:
      resp: [MULTI, "{then}", EXEC]
      steps: { write: "SET {key} {value}", append: "RPUSH {key} {value}", read-list: "LRANGE {key} 0 -1" }
      results: ""

    # A lock with a holder and no token.
    acquire: { resp: "SET {key} {holder} NX PX {ttl-ms}", done: { text: OK } }
    renew:
      resp: >-
        EVAL "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0"
        1 {key} {holder} {ttl-ms}
      done: { text: "1" }
    release:
      resp: >-
        EVAL "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"
        1 {key} {holder}
      done: { text: "1" }
  fails: [{ code: LOADING }]

standard: true
tests:
  - name: power-cut
    workload: set
    alongside: [{ append: { steps: 3 } }, counter]
    clients: 12
    rate: 100
    duration: 4s
    faults: [{ power-failure: { node: n1, at: 2s, for: 200ms } }]
