# More of what can happen to Redis with Sentinel. docs/stores/redis.md explains the results.
suite: redis-failover
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
runs:
  # The operator says SENTINEL FAILOVER, and nothing is broken. The Sentinel promotes a replica and does not
  # stop the old master first. The promoted replica confirms no write of the old master, so WAIT 2 keeps all.
  - name: canary-sentinel-failover
    workload: { set: { lists: 0 } }
    faults: [{ promote: { node: follower, at: 2s, for: 3s } }]
    expect: { fail: lost-write }
    control: { set: { wait: 2 } }

  # The master restarts before the Sentinels miss it. Without a log it comes back empty, and the replicas
  # copy that.
  - name: canary-master-restarts
    target: { set: { appendonly: "no" } }
    workload: { set: { lists: 0 } }
    duration: 5s
    faults: [{ kill: { node: leader, at: 2s, for: 200ms } }]
    expect: { fail: lost-write }
    control: { set: { appendonly: "yes" } }

  # A replica that is cut off goes on answering reads. The report shows how many bytes its
  # `master_repl_offset` is behind, beside the age of what clients read.
  - name: replica-cut-off
    workload: { bounded-reads: { within-ms: 4000 } }
    duration: 5500ms
    faults: [{ partition: { isolate: n3, scope: peers, at: 1s, for: 2s } }]
    gates: { lag: "<= 4s", leader-changes: "= 0" }
