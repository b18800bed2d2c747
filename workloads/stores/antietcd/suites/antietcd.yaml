# antietcd writes its whole database for every change, so it is asked for little.
#
# `leader-cut-off` fails in some runs, by a race of antietcd 1.3: a node gives up its locks when it has
# won an election. A change that it had begun before then finds no lock to release, throws
# "BUG: revision N not locked" (antilocker.js), and the node ends.
suite: antietcd
target: ../targets/antietcd.yaml
defaults: { clients: 6, rate: 60, duration: 12s, timeout: 2s }
runs:
  - name: leader-cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 3s, for: 5s } }]
  - name: leader-killed
    workload: { register: { keys: 4 } }
    faults: [{ kill: { node: leader, at: 3s, for: 2s } }]
