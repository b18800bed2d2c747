# An operator changes cluster membership under load, and also during other faults.
# seeded-bugs.yaml shows what happens if a store allows two changes at once.
suite: membership
target: { store: { nodes: 3, spares: 1, profile: raft } }
# A change is over when it is done, or after `for`. On a busy machine it takes seconds.
defaults: { clients: 6, rate: 200, duration: 10s, timeout: 1s }
tests:
  - name: add
    workload: { register: { keys: 8 } }
    faults:
      - membership: { change: add, at: 1500ms, for: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
  - name: remove-follower
    workload: set
    faults:
      - membership: { change: remove, node: follower, at: 1500ms, for: 3s }
    gates: { lost-writes: "= 0" }
  - name: remove-leader
    workload: { register: { keys: 8 } }
    faults:
      - membership: { change: remove, node: leader, at: 1500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
  - name: replace-leader
    workload: set
    faults:
      - membership: { change: replace, node: leader, at: 1500ms, for: 6s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
  # The change continues through an election: the next leader is asked.
  - name: add-while-the-leader-is-killed
    workload: { register: { keys: 8 } }
    faults:
      - membership: { change: add, at: 1500ms, for: 4s }
      - kill: { node: leader, at: 1550ms, for: 1s }
    gates: { lost-writes: "= 0" }
  - name: replace-while-the-leader-is-cut-off
    workload: set
    faults:
      - membership: { change: replace, node: follower, at: 1500ms, for: 5s }
      - partition: { isolate: leader, at: 1600ms, for: 1500ms }
    gates: { lost-writes: "= 0" }
  # The leader is told to remove both other nodes. It removes one and refuses the second request.
  - name: abandon
    workload: set
    faults:
      - membership: { change: abandon, node: leader, at: 1500ms, for: 1s }
    gates: { lost-writes: "= 0" }
