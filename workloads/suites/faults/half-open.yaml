# The leader's connections are dropped, and the other ends are not notified.
suite: half-open
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 7s, timeout: 1s }
tests:
  - name: leader-forgets
    workload: { register: { keys: 8 } }
    faults:
      - half-open: { node: leader, scope: peers+clients, at: 1500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
