# SIGSTOP: the leader is paused until another node takes over, and then resumes.
suite: pause
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - pause: { node: leader, when: { acknowledged: 30 }, until: { other-leader: true }, at-most: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
