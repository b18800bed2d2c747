# The packets between nodes are lost, duplicated and reordered. TCP repairs that, but takes time.
suite: packet
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 7s, timeout: 1s }
tests:
  - name: leader
    workload: { register: { keys: 8 } }
    faults:
      - packet: { node: leader, loss: 10%, duplicate: 10%, reorder: 10%, hold: 20ms, at: 1s, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
