# SIGTERM: the leader shuts down gracefully.
suite: stop
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - stop: { node: leader, when: { acknowledged: 30 }, until: { other-leader: true }, at-most: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
