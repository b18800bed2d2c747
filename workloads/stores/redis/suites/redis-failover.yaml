# More failure scenarios for Redis with Sentinel. docs/stores/redis.md explains the results.
suite: redis-failover
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  # SENTINEL FAILOVER on a healthy cluster promotes a replica without stopping the old master first. The
  # promoted replica confirms no more writes of the old master, so WAIT 2 loses nothing.
  - name: canary-sentinel-failover
    workload: { set: { lists: 0 } }
    faults: [{ promote: { node: follower, at: 2s, for: 3s } }]
    expect: { fail: lost-write }
    control: { set: { wait: 2 } }

  # The master restarts before the Sentinels detect the failure. Without a log it restarts empty, and the
  # replicas copy that state.
  - name: canary-master-restarts
    target: { set: { appendonly: "no" } }
    workload: { set: { lists: 0 } }
    duration: 5s
    faults: [{ kill: { node: leader, at: 2s, for: 200ms } }]
    expect: { fail: lost-write }
    control: { set: { appendonly: "yes" } }

  # An isolated replica keeps serving reads. The report compares the lag of its `master_repl_offset`, in
  # bytes, with the staleness that clients observe.
  - name: replica-cut-off
    workload: { bounded-reads: { within-ms: 4000 } }
    duration: 5500ms
    faults: [{ partition: { isolate: n3, scope: peers, at: 1s, for: 2s } }]
    gates: { lag: "<= 4s", leader-changes: "= 0" }
