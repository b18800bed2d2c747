# Every key a suite can have.
version: 1
suite: everything
seed: 0x5eed
target:
  store: { nodes: 5, profile: raft, set: { fsync: always } }
consistency: linearizable
defaults: { clients: 10, rate: 500, duration: 20s, timeout: 1s }
tests:
  - name: all-keys
    target: { store: { nodes: 5 } }
    workload: { register: { keys: 8, reads: 40, compare-and-sets: 25, hot: 10 } }
    consistency: linearizable
    clients: 12
    rate: max
    duration: 30s
    timeout: 500ms
    faults:
      - kill: { node: leader, at: 2s, every: 5s, jitter: 500ms, for: 1s }
      - kill: { node: random, every: 7s, jitter: 1s, for: 2s }
      - pause: { node: n2, when: { leader-is: n2, acknowledged: 100 }, for: 3s, at-most: 5s }
      - pause: { node: follower, at: 3s, for: 1s }
      - partition: { isolate: leader, scope: peers+clients, at: 2s, for: 3s }
      - partition: { isolate: random, every: 6s, for: 500ms }
      - partition: { halves: random, at: 4s, for: 2s, before: 7s }
      - partition: { halves: [n1, n4], at: 6s, for: 2s }
      - partition: { leader-side: minority, at: 8s, for: 2s }
      - partition: { one-way: { node: leader, direction: outbound }, at: 10s, for: 2s }
      - partition: { isolate: all, at: 20s, for: 1s }
      - partition: { isolate: n1, scope: clients, direction: inbound, action: reject, at: 21s, for: 1s }
      - partition: { majorities-ring: random, at: 22s, for: 1s }
      - partition: { majorities-ring: redrawn, flap: { cut: 200ms, healed: 100ms }, at: 23s, for: 1s }
      - partition: { bridge: leader, at: 24s, for: 1s }
      - stop: { node: minority, at: 24s, for: 1s }
      - restart: { node: all, down: 100ms, apart: 100ms, at: 25s, for: 2s }
      - wipe: { node: follower, at: 25s, for: 1s }
      - slow: { node: leader, stopped: 40ms, running: 20ms, processes: 50%, at: 26s, for: 1s }
      - delay: { node: majority, by: 20ms, spread: 5ms, direction: outbound, at: 26s, for: 1s }
      - bandwidth: { node: n3, limit: 64kB, scope: peers+clients, at: 27s, for: 1s }
      - reset: { node: all, again: 100ms, at: 27s, for: 1s }
      - power-failure: { node: leader, down: 300ms, at: 28s, for: 500ms }
      - disk-torn: { node: majority, at: 28s, for: 500ms }
      - disk-full: { node: follower, refuses: writes, at: 28s, for: 500ms }
      - disk-error: { node: n2, on: syncs, at: 28s, for: 500ms }
      - disk-slow: { node: all, by: 20ms, at: 28s, for: 500ms }
      - clock-drift: { node: leader, rate: 25%, at: 28s, for: 500ms }
      - clock-jump: { node: all, by: 1m, to: back, at: 29s, for: 500ms }
      - clock-jump: { node: n1, by: 5s, clock: steady, at: 29s, for: 500ms }
      - disk-flip: { node: random, at: 28s, for: 500ms }
      - disk-truncate: { node: random, files: "log/*", at: 28s, for: 500ms }
      - disk-rollback: { node: n2, age: 1s, at: 28s, for: 500ms }
      - partition: { groups: [[n1, n2], [n3], [n4, n5]], at: 27s, for: 1s }
      - partition: { links: [n1->n2, client->n3], at: 27s, for: 1s }
      - restart: { node: n4, down: 100ms, apart: 100ms, at: 27s, for: 1s }
      - half-open: { node: leader, scope: clients, follow: leader, at: 27s, for: 1s }
      - delay: { node: follower, by: 200ms, keep: majority, at: 27s, for: 1s }
      - partition:
          isolate: leader
          at: 12s
          until: { acknowledged: 10, acknowledged-by-victim: 5, other-leader: true }
          at-most: 4s
    mix:
      pause: 2s
      at-most: 4
      faults:
        - kill: { node: random, for: 1s, weight: 3 }
        - pause: { node: follower, for: 500ms }
    gates:
      recovery: "<= 3s"
      unavailability: "< 2.5s"
      availability: ">= 99.5%"
      p50: "<= 20ms"
      p99: "<= 500ms"
      lost-writes: "= 0"
    liveness: 10s
    stop: on-violation
    expect: pass
  - name: canary
    seed: 42
    target: { store: { nodes: 5, profile: async } }
    workload: { set: { lists: 10, elements: 1000 } }
    faults:
      - partition: { isolate: leader, at: 2s, for: 3s }
    stop: { proven: stale-read }
    expect: { fail: lost-write }
    control: { store: { nodes: 5, profile: raft } }
