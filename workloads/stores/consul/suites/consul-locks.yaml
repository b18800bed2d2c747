# Locks on Consul, with and without fencing tokens, health checks and lock delay.
# docs/stores/consul.md explains the results.
suite: consul-locks
target: { consul: { reads: consistent } }
defaults: { clients: 12, rate: 50, duration: 12s, timeout: 1500ms }
tests:
  # Some holders sleep until their session has expired, and then write anyway. Their tokens are refused.
  - name: leader-cut-off
    target: { set: { session-checks: none, lock-delay: 0s } }
    workload: { lock: { locks: 6, ttl-ms: 1000 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 3s, for: 4s } }]
    gates: { lost-writes: "= 0" }

  # Locks are advisory: if the resource ignores tokens, a late holder overwrites the value of the next one.
  - name: canary-late-holders
    target: { set: { lock-delay: 0s, tokens: ignored } }
    workload: { lock: { locks: 12, ttl-ms: 700, late: 50 } }
    rate: 120
    clients: 30
    expect: { fail-without-faults: stale-token }
    control: { set: { tokens: checked } }

  # Gossip declares the isolated server failed, which ends its sessions before their time to live is over.
  # Without a lock delay, other clients get their locks at once.
  - name: canary-holder-cut-off
    target: { set: { lock-delay: 0s } }
    workload: &long-locks { lock: { locks: 30, ttl-ms: 15000, fencing: false } }
    clients: 36
    rate: 80
    duration: 17s
    faults: &cut-off [{ partition: { isolate: follower, scope: peers, at: 3s, for: 13500ms } }]
    expect: { fail: two-holders }
    control: { set: { lock-delay: 15s } }

  # A session without health checks lasts for its time to live, so it needs no lock delay.
  - name: holder-cut-off-without-checks
    target: { set: { session-checks: none, lock-delay: 0s } }
    workload: *long-locks
    clients: 36
    rate: 80
    duration: 17s
    faults: *cut-off
