# The disk is full, and rejects either writes that grow a file or all writes.
suite: disk-full
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # The leader has no space for its snapshots. It continues with a longer log.
  - name: no-space-for-snapshots
    target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 20 } } }
    workload: { register: { keys: 8 } }
    faults:
      - disk-full: { node: leader, at: 1500ms, for: 2s }
    gates: { lost-writes: "= 0" }

  # Every write needs space, so the leader cannot store anything. It exits, and another node becomes leader.
  - name: no-space-at-all
    workload: set
    faults:
      - disk-full: { node: leader, refuses: writes, at: 2s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
