# The tests from the `postgres` suite on the built-in profile that imitates it.
suite: postgres
target: { store: { profile: postgres-sync } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: primary-cut-off
    target: { set: { replication: async } }
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 2s, for: 3s }
      - promote: { node: follower, at: 3s, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { replication: sync } }

  - name: primary-paused
    target: { set: { replication: async } }
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: n1, at: 2s, for: 2s }
      - promote: { node: follower, at: 2500ms, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { replication: sync } }

  - name: primary-killed
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: n1, at: 2s, for: 2s }
      - promote: { node: follower, at: 2500ms, for: 2s }
    gates: { lost-writes: "= 0" }
