# Consul's key-value store with default, consistent and stale reads, and its gossip over UDP.
# docs/stores/consul.md explains the results.
suite: consul
target: consul
defaults: { clients: 12, rate: 60, duration: 10s, timeout: 1500ms }
tests:
  # Gossip works: no server logs a failed probe.
  - name: no-fault
    workload: &registers { register: { keys: 4 } }
    duration: 6s
    checks: { no-failed-probes: "sh {folder}/probes.sh none" }

  # The partition also cuts the gossip, and the servers notice.
  - name: leader-cut-off
    target: { set: { reads: consistent } }
    workload: *registers
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 5s } }]
    checks: { failed-probes: "sh {folder}/probes.sh some" }
    gates: &nothing-lost { lost-writes: "= 0" }

  - name: leader-killed
    workload: &set { set: { lists: 0 } }
    duration: 12s
    faults: [{ kill: { node: leader, at: 2s, until: { other-leader: true, acknowledged: 10 }, at-most: 9s } }]
    gates: *nothing-lost

  # With default reads, a leader that wakes up may serve an old value, but not reliably enough for a canary.
  - name: leader-paused
    target: { set: { reads: consistent } }
    workload: { register: { keys: 2, reads: 85, compare-and-sets: 0 } }
    clients: 36
    duration: 14s
    faults: [{ pause: { node: leader, at: 1s, every: 6500ms, for: 5s } }]
    gates: *nothing-lost

  - name: power-failure
    workload: *set
    duration: 6s
    faults: [{ power-failure: { node: all, at: 3s, for: 500ms } }]
    gates: *nothing-lost

  - name: canary-follower-cut-off
    target: { set: { reads: stale } }
    workload: { register: { keys: 2, reads: 85, compare-and-sets: 0 } }
    clients: 18
    duration: 7s
    faults: [{ partition: { isolate: follower, scope: peers, at: 2s, for: 4s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: consistent } }

  # A default read relies on the leader's lease. By its slow clock that lease has not ended, although the
  # other servers have elected a successor. A consistent read asks a quorum.
  - name: canary-slow-clock
    target: { set: { reads: default } }
    workload: { register: { keys: 2, reads: 85, compare-and-sets: 0 } }
    clients: 36
    duration: 12s
    faults:
      - clock-drift: { node: leader, rate: 2%, at: 2s, for: 8s }
      - partition: { isolate: leader, scope: peers, at: 2s, for: 8s }
    expect: { fail: stale-read }
    control: { set: { reads: consistent } }
