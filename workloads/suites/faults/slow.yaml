# The leader runs only a third of the time.
suite: slow
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - slow: { node: leader, stopped: 40ms, running: 20ms, at: 1500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
