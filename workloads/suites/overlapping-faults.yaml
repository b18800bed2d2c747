# Several faults on one node at once, against the built-in store with all safeguards on.
suite: overlapping-faults
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 200, duration: 7s, timeout: 1s }
tests:
  - name: killed-while-cut-off
    workload: set
    faults:
      - partition: { isolate: n1, at: 1s, for: 3s }
      - kill: { node: n1, at: 2s, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: killed-while-paused
    workload: set
    faults:
      - pause: { node: leader, at: 1s, for: 3s }
      - kill: { node: source, trigger: { event: fault-active, match: pause, delay: 1s }, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: killed-with-a-slow-disk
    workload: set
    faults:
      - disk-slow: { node: n1, by: 50ms, at: 1s, for: 3s }
      - kill: { node: n1, at: 2s, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: leader-hears-late-and-is-not-heard
    workload: { register: { keys: 2 } }
    faults:
      - delay: { node: leader, direction: inbound, by: 100ms, ramp: 1s, at: 1s, for: 3s }
      - partition: { one-way: { node: leader, direction: outbound }, action: stall, at: 2500ms, for: 1500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  - name: old-leader-starts-last
    workload: set
    faults:
      - kill: { node: all, order: [follower, follower], apart: 200ms, at: 1s, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
