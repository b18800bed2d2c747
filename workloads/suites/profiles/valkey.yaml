# The tests from the `valkey` suite on the built-in profile that imitates it.
suite: valkey
target: { store: { profile: redis-sentinel } }
defaults: { clients: 9, rate: 200, duration: 12s, timeout: 1s }
tests:
  - name: canary-master-killed
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 10s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }

  - name: canary-master-paused
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 10s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }
