# Nobody can tell which node leads, so faults hit nodes by chance.
suite: dqlite-demo
target: ../targets/dqlite-demo.yaml
defaults: { clients: 6, rate: 100, duration: 14s, timeout: 2s }
runs:
  - name: node-cut-off
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: random, scope: peers, at: 3s, for: 6s } }]
  - name: majority-killed
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: [{ kill: { node: majority, at: 3s, for: 2s } }]
