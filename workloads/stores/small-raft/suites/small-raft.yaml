# A plain Raft in Python under ordinary faults. Its bugs are there for `splitbrain explore` to find.
suite: small-raft
target: small-raft
defaults: { clients: 9, rate: 60, duration: 8s, timeout: 1s }
tests:
  - name: leader-cut-off
    workload: register
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 2s } }]
  - name: all-killed
    workload: set
    faults: [{ kill: { node: all, at: 2s, for: 500ms } }]
