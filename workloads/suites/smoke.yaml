# One short test for a first look: it starts a cluster, injects one fault, heals it and prints a
# report.
suite: smoke
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 6, rate: 300, duration: 5s, timeout: 1s }
tests:
  - name: leader-killed-once
    workload: { register: { keys: 4 } }
    faults:
      - kill: { node: leader, at: 1500ms, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
