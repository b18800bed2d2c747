# Faults triggered by events, against the built-in store with all safeguards on.
suite: triggers
target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 600 } } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # Each node renames its first snapshot after two seconds, when the trigger is already waiting.
  - name: power-failure-before-a-rename
    workload: set
    faults:
      - power-failure: { node: source, trigger: { event: file-rename }, for: 500ms }
    gates: { lost-writes: "= 0" }

  - name: the-next-leader-is-killed-too
    workload: set
    duration: 8s
    faults:
      - kill: { node: leader, trigger: { event: acknowledged-write, nth: 100 }, for: 1s }
      - kill: { node: source, trigger: { event: became-leader }, for: 1s }
    gates: { lost-writes: "= 0" }
