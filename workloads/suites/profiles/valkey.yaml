# The runs of the suite `valkey` on the profile of the built-in store that imitates it. docs/stores.md
# compares both.
suite: valkey
target: { store: { profile: redis-sentinel } }
defaults: { clients: 9, rate: 200, duration: 12s, timeout: 1s }
runs:
  - name: canary-master-killed
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: leader, at: 1s, until: { other_leader: true, acknowledged: 100 }, at_most: 10s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }

  - name: canary-master-paused
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: leader, at: 1s, until: { other_leader: true, acknowledged: 100 }, at_most: 10s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }
