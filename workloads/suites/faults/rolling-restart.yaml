# The nodes are restarted one at a time, under load.
suite: rolling-restart
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 9s, timeout: 1s }
tests:
  - name: every-node
    workload: set
    faults:
      - rolling-restart: { down: 200ms, apart: 500ms, at: 1s, for: 6s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
    require:
      - { fault: rolling-restart, hits: leader }
