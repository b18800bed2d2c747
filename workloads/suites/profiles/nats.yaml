# The tests from the `nats` suite on the built-in profile that imitates it.
suite: nats
target: { store: { profile: raft, set: { reads: leader } } }
defaults: { clients: 9, rate: 150, duration: 12s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  - name: canary-follower-cut-off
    target: { set: { reads: any } }
    workload: { register: { keys: 4, reads: 85, compare-and-sets: 0 } }
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: leader } }
