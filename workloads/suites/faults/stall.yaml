# A thread of the leader stops as it writes to the log, and returns late, when another node leads.
suite: stall
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 9s, timeout: 1s }
runs:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - stall: { node: leader, function: "splitbrain_node::storage::", at: 1s, until: { other_leader: true }, at_most: 4s }
    gates: { lost-writes: "= 0" }
    require:
      - { fault: stall, hits: leader }
