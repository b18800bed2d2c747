# The release suite, which `splitbrain run` runs by default.
#
# Six tests break a store that has all safeguards on. It must lose nothing. Two canaries break a
# store that is weakened on purpose. They must fail, which shows that the harness can find such
# errors. Each canary has a control: the same test with the safeguards on. The weakened store also
# runs once without faults, which shows that the faults caused the failure.
suite: release
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 300, duration: 5s, timeout: 1s }
tests:
  # The leader crashes. Another node takes over, and the old leader comes back as a follower.
  - name: leader-killed
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: leader, at: 500ms, every: 2s, for: 1s }
    # A test with a gate on availability runs alone, so only this one has it.
    gates: { recovery: "<= 4s", availability: ">= 30%", lost-writes: "= 0" }

  # The leader is paused. When it continues, it believes that it still leads.
  - name: leader-paused
    workload: { register: { keys: 8 } }
    faults:
      - pause: { node: leader, at: 500ms, until: { other-leader: true }, at-most: 4s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The leader is cut off from the other nodes, but its clients still reach it.
  - name: leader-cut-off
    workload: { register: { keys: 8 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # The other nodes hear the leader, but the leader does not hear them. It must notice this.
  - name: one-way-cut
    workload: { register: { keys: 8 } }
    faults:
      - partition: { one-way: { node: leader, direction: inbound }, action: stall, at: 500ms, for: 3s }
    gates: { recovery: "<= 4s", lost-writes: "= 0" }

  # Several faults, one after the other, while a set grows. A lost element would be noticed.
  - name: mixed
    workload: set
    rate: 100
    duration: 5500ms
    faults:
      - kill: { node: follower, at: 500ms, for: 800ms }
      - partition: { leader-side: minority, scope: peers+clients, at: 1700ms, for: 1500ms }
      - pause: { node: leader, at: 4s, for: 1s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  # Random faults, and then 3.5 seconds without any. In this time the cluster must serve.
  - name: random-faults
    workload: { register: { keys: 8 } }
    duration: 9s
    liveness: 3s
    mix:
      pause: 400ms
      at-most: 6
      quiet: { every: 5500ms, for: 3500ms }
      faults:
        - kill: { node: leader, for: 700ms, weight: 2 }
        - kill: { node: random, for: 500ms, keep: majority }
        - partition: { groups: random, for: 1s, weight: 2 }
        - pause: { node: leader, for: 1s }
        - half-open: { node: leader, scope: peers+clients, for: 800ms }
    gates: { lost-writes: "= 0" }

  # Two leaders acknowledge writes at the same time. After the heal the writes of one are lost.
  - name: canary-two-leaders
    target:
      store: { nodes: 3, profile: async }
    workload: set
    duration: 3500ms
    faults:
      - partition:
          isolate: leader
          scope: peers
          at: 500ms
          until: { acknowledged-by-victim: 50, other-leader: true }
          at-most: 2500ms
    expect: { fail: lost-write }
    control:
      store: { nodes: 3, profile: raft }

  # The leader is paused until another node leads, and then continues. Its next writes are lost.
  - name: canary-paused-leader
    target:
      store: { nodes: 3, profile: async }
    workload: set
    duration: 3500ms
    faults:
      - pause: { node: leader, at: 500ms, until: { other-leader: true }, at-most: 2500ms }
    expect: { fail: lost-write }
    control:
      store: { nodes: 3, profile: raft }
