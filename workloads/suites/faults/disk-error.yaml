# Writes and syncs fail. A node that no longer knows the state of its disk must exit.
suite: disk-error
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: writes-of-the-leader
    workload: set
    faults:
      - disk-error: { node: leader, on: writes, at: 2s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: syncs-of-the-leader
    workload: { register: { keys: 8 } }
    faults:
      - disk-error: { node: leader, on: syncs, at: 2s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
