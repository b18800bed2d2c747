# A node is rebuilt from a copy of its files. The run is too short for a snapshot, so the log only grows during the copy.
suite: restore
target:
  like: store
  nodes: 1
  restore:
    save: cp -r {data} {backup}
    before: ["cp -r {backup} {data}"]
defaults: { clients: 6, rate: 50, duration: 5s, timeout: 1s }
tests:
  - name: from-a-copy
    workload: set
    faults: [{ restore: { node: n1, at: 2s } }]
