# Redis locks with `SET NX PX`, through a failover. A lock is a key like any other, so a master grants it
# before any replica knows. docs/stores/redis.md explains the results.
suite: redis-locks
target:
  name: redis-locks
  like: redis
  set: { appendonly: { default: "yes" } }
  conformance: [{ nodes: 1, loads: [lock, fencing] }, { nodes: 2, set: { wait: "1" }, loads: [fencing] }]
defaults: { clients: 24, rate: 200, duration: 10s, timeout: 1s }
tests:
  # The master is cut off from its replicas and their Sentinels, but not from its clients. It keeps granting
  # locks, and so does its successor. In the control a grant counts only when a replica has it.
  - name: canary-master-cut-off
    workload: { lock: { locks: 6, ttl-ms: 1000, late: 5 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 1s, for: 8s } }]
    expect: { fail: two-holders }
    may-break: [lost-write] # The old master's writes are dropped.
    control: { set: { wait: 1 } }
