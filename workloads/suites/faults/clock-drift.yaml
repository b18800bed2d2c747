# Clocks that run too fast and too slow. None of this store's guarantees depends on them, so nothing may go
# wrong.
suite: clock-drift
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # A follower with a fast clock begins elections too early. A leader with a slow clock sends its
  # heartbeats too late and is replaced.
  - name: fast-follower-then-slow-leader
    workload: { register: { keys: 5 } }
    duration: 7s
    faults:
      - clock-drift: { node: follower, rate: 400%, at: 1s, for: 1500ms }
      - clock-drift: { node: leader, rate: 20%, at: 3500ms, for: 1500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The leader is cut off, and by its slow clock hardly any time passes.
  - name: slow-leader-cut-off
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    timeout: 200ms
    faults:
      - clock-drift: { node: leader, rate: 20%, at: 1s, for: 4s }
      - partition: { isolate: leader, at: 2s, for: 2s }
    gates: { lost-writes: "= 0" }
