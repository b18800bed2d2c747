# Wall clocks that step back and forth. None of this store's guarantees depends on them, so nothing may go wrong.
suite: clock-strobe
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 5s, timeout: 1s }
tests:
  - name: all-nodes
    workload: { register: { keys: 8 } }
    faults:
      - clock-strobe: { node: all, by: 2s, period: 10ms, at: 1s, for: 2s }
    gates: { lost-writes: "= 0" }
