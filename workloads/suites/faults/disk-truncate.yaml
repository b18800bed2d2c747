# A log file is truncated. A node that notices this does not start.
suite: disk-truncate
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: follower
    workload: set
    faults:
      - disk-truncate: { node: follower, at: 2s, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - disk-truncate: { node: leader, files: "log/*", at: 2s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
