# One bit of the log changes. A node that notices this does not start.
suite: disk-flip
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: follower
    workload: set
    faults:
      - disk-flip: { node: follower, at: 2s, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - disk-flip: { node: leader, at: 2s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
