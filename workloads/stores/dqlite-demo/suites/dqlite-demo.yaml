# The dqlite demo, with faults on random nodes, because it does not report its leader.
suite: dqlite-demo
target: dqlite-demo
defaults: { clients: 6, rate: 100, duration: 14s, timeout: 2s }
tests:
  - name: node-cut-off
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: random, scope: peers, at: 3s, for: 6s } }]
  - name: majority-killed
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: [{ kill: { node: majority, at: 3s, for: 2s } }]
