# Clocks that jump. None of this store's guarantees depends on them, so nothing may go wrong.
suite: clock-jump
target: { store: { nodes: 3, profile: raft } }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # The time of day jumps by minutes and hours.
  - name: wall-clock
    workload: { register: { keys: 5 } }
    faults:
      - clock-jump: { node: leader, by: 1h, at: 1s, for: 1s }
      - clock-jump: { node: leader, by: 10m, to: back, at: 3s, for: 1s }
      - kill: { node: leader, at: 3500ms, for: 500ms }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The clock that timers use jumps ahead. The worst effect is an election.
  - name: steady-clock
    workload: { register: { keys: 5 } }
    faults:
      - clock-jump: { node: follower, by: 3s, clock: steady, at: 1s, for: 1s }
      - clock-jump: { node: leader, by: 3s, clock: steady, at: 3s, for: 1s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }
