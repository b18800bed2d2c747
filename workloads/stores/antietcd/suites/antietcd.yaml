# antietcd under a low load, because it rewrites its whole database for every change.
#
# Both tests sometimes fail because of a race in antietcd 1.3: a node drops its locks when it wins an
# election. A change that began earlier then finds no lock to release, throws "BUG: revision N not locked"
# (antilocker.js), and the node exits.
suite: antietcd
target: antietcd
defaults: { clients: 6, rate: 60, duration: 12s, timeout: 2s }
tests:
  - name: leader-cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 3s, for: 5s } }]
  - name: leader-killed
    workload: { register: { keys: 4 } }
    faults: [{ kill: { node: leader, at: 3s, for: 2s } }]
