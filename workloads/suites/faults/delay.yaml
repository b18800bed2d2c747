# Every link has a variable delay.
suite: delay
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 5s, timeout: 1s }
tests:
  - name: all-links
    workload: { register: { keys: 8 } }
    faults:
      - delay: { node: all, by: 10ms, spread: 8ms, scope: peers+clients, at: 1s, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
