# The tests from the `kafka` suite on the built-in profile that imitates it. The Kafka page
# compares the two. The profile has `min-in-sync: 2`, and its producers never retry.
suite: kafka
target: { store: { profile: kafka-isr } }
defaults: { clients: 18, rate: 60, duration: 7s, timeout: 1s }
tests:
  - name: leader-killed
    workload: log
    faults: [{ kill: { node: leader, at: 2s, until: { other-leader: true }, at-most: 4s } }]

  - name: leader-paused
    workload: log
    faults: [{ pause: { node: leader, at: 2s, until: { other-leader: true }, at-most: 4s } }]

  - name: canary-leader-cut-off
    target: { set: { replication: async, level: durable } }
    workload: log
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, until: { other-leader: true }, at-most: 4s }
    expect: { fail: lost-write }
    control: { set: { replication: isr } }

  - name: last-replica-loses-power
    workload: log
    faults:
      - partition: { isolate: n2, scope: peers, at: 1s, for: 4s }
      - partition: { isolate: n3, scope: peers, at: 1s, for: 4s }
      - power-failure: { node: n1, at: 3500ms, for: 500ms }

  - name: canary-power-lost
    workload: log
    faults: [{ power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s } }]
    expect: { fail: lost-write }
    control: { store: { profile: raft } }
