# A follower comes back with an old copy of its data, as from a backup. The leader must notice that it
# lacks entries which it has confirmed, and send them again.
suite: disk-rollback
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: all-files
    workload: set
    faults:
      - disk-rollback: { node: follower, age: 1s, at: 2s, for: 1s }
    gates: { lost-writes: "= 0" }

  # The log is older than the snapshot, so the node must refuse them or take both from the leader.
  - name: only-the-log
    target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 100 } } }
    workload: { register: { keys: 8 } }
    faults:
      - disk-rollback: { node: follower, age: 1s, files: "log/*", at: 2s, for: 1s }
    gates: { lost-writes: "= 0" }
