# Connections are repeatedly reset in the middle of requests.
suite: reset
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: everywhere
    workload: { register: { keys: 8 } }
    faults:
      - reset: { node: all, scope: peers+clients, again: 150ms, at: 1500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
