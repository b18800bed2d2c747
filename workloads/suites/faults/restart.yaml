# The nodes are restarted one at a time, under load.
suite: restart
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 9s, timeout: 1s }
tests:
  - name: every-node
    workload: set
    faults:
      - restart: { node: all, down: 200ms, apart: 500ms, at: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # One node gets another setting, and the leader is killed while the nodes differ.
  - name: mixed-settings
    workload: set
    faults:
      - restart: { node: follower, set: { segment-bytes: 16384 }, at: 1s }
      - kill: { node: leader, at: 3s, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
