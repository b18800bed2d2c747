# Nodes are restarted with a different program, and then with the original. A fresh clone has only one
# build, so the other program is a copy. This proves that the programs were swapped, but not that
# two builds are compatible. To test another build of your store, write its path instead of `copy`.
suite: upgrade
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 16s, timeout: 1s }
tests:
  - name: all-rolling-and-back
    workload: { register: { keys: 8 } }
    faults:
      - upgrade: { node: all, to: copy, apart: 300ms, at: 1s, for: 6s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
    require:
      - { fault: upgrade, hits: leader }

  # One node runs the other program, and the leader is killed meanwhile.
  - name: mixed
    workload: set
    duration: 10s
    faults:
      - upgrade: { node: follower, to: copy, at: 1s, for: 5s }
      - kill: { node: leader, at: 3s, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
    require:
      - { fault: upgrade, hits: follower }
      - { fault: kill, hits: leader, while: other-fault }
