# The leader can send only 20 kB per second on each link.
suite: bandwidth
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 5s, timeout: 1s }
tests:
  - name: leader-outbound
    workload: { register: { keys: 8 } }
    faults:
      - bandwidth: { node: leader, limit: 20kB, direction: outbound, at: 1s, for: 2s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
