# The tests from the `zookeeper` suite on the built-in profile that imitates it.
suite: zookeeper
target: { store: { profile: raft } }
defaults: { clients: 9, rate: 150, duration: 10s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: { register: { keys: 4 } }
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  - name: leader-cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 5s } }]
    gates: { lost-writes: "= 0" }

  - name: canary-follower-cut-off
    target: { set: { reads: any } }
    clients: 18
    workload: { register: { keys: 2, reads: 95, compare-and-sets: 0 } }
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: read-index } }
