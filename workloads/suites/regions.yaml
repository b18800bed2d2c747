# Five nodes in three regions: write latency, and the effect of losing a region.
suite: regions
target: { store: { nodes: 5, profile: raft } }
regions:
  nodes: { eu: [n1, n2], us: [n3, n4], asia: [n5] }
  round-trip: { eu-us: 80ms, eu-asia: 160ms, us-asia: 120ms }
defaults: { clients: 10, rate: 40, duration: 10s, timeout: 2s }
tests:
  - name: calm
    workload: { register: { keys: 8 } }
  - name: region-cut-off
    workload: { register: { keys: 8 } }
    faults:
      - partition: { isolate: region eu, at: 2s, for: 3s }
  - name: region-killed
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: region us, at: 2s, for: 1s }
      - delay: { node: region asia, by: 50ms, at: 6s, for: 2s }
