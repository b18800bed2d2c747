# An operator makes a follower the leader, although the current leader is healthy.
suite: promote
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: follower
    workload: { register: { keys: 8 } }
    faults:
      - promote: { node: follower, at: 1500ms, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
