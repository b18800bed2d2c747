# Syncs take longer, at the leader and at a follower.
suite: disk-slow
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: leader-then-follower
    workload: { register: { keys: 8 } }
    faults:
      - disk-slow: { node: leader, by: 30ms, at: 1s, for: 1500ms }
      - disk-slow: { node: follower, by: 200ms, at: 3500ms, for: 1500ms }
    gates: { lost-writes: "= 0" }
