# One of the leader's threads stalls while writing to the log, and resumes after a failover.
suite: stall
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 9s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - stall: { node: leader, function: "splitbrain_node::storage::", at: 1s, until: { other-leader: true }, at-most: 4s }
    gates: { lost-writes: "= 0" }
