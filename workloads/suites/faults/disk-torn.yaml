# The power fails in the middle of writes. Some sectors are written and others are not.
suite: disk-torn
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  - name: all-at-once
    workload: { register: { keys: 8 } }
    faults:
      - disk-torn: { node: all, at: 2s, for: 200ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }

  # Snapshots are saved all the time, so new and renamed files are half-written too.
  - name: while-saving
    target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 20 } } }
    workload: { register: { keys: 8 } }
    duration: 8s
    faults:
      - disk-torn: { node: majority, at: 1500ms, for: 300ms }
      - disk-torn: { node: all, at: 4500ms, for: 300ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }
