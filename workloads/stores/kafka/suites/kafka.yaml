# Kafka with acks=1 and acks=all, min.insync.replicas, unclean elections, idempotent producers and power cuts.
# n1 to n3 are brokers, and n4 is the controller. At first n1 leads p000, and n2 is next in its order of replicas.
suite: kafka
target: kafka
# A send to a partition without a leader blocks its client, so there are many clients.
defaults: { clients: 18, rate: 20, duration: 11s, timeout: 2s }
runs:
  - name: leader-killed
    workload: log
    faults: [{ kill: { node: leader of p000, at: 2s, until: { other_leader: true }, at_most: 7s } }]

  - name: leader-paused
    workload: log
    faults: [{ pause: { node: leader of p000, at: 2s, until: { other_leader: true }, at_most: 7s } }]

  # The old leader acknowledges until it hears of its successor, and then truncates its log.
  - name: canary-leader-cut-off
    target: { set: { acks: 1 } }
    workload: log
    faults:
      - partition: { isolate: leader of p000, scope: peers, at: 2s, until: { other_leader: true }, at_most: 7s }
    expect: { fail: lost-write }
    control: { set: { acks: all } }

  # With one in-sync replica, acks=all means one copy, in memory.
  - name: canary-last-replica-loses-power
    workload: log
    duration: 14s
    faults:
      - partition: { isolate: n2, scope: peers, at: 1s, for: 9s }
      - partition: { isolate: n3, scope: peers, at: 1s, for: 9s }
      - disk-loss: { node: n1, at: 8s, for: 500ms }
    expect: { fail: lost-write }
    control: { set: { min-in-sync: 2 } }

  # The control has no leader until n1 is back.
  - name: canary-last-replica-killed
    target: { set: { unclean-election: true } }
    workload: log
    duration: 16s
    faults:
      - partition: { isolate: n2, scope: peers, at: 1s, for: 8s }
      - partition: { isolate: n3, scope: peers, at: 1s, for: 8s }
      - kill: { node: n1, at: 8s, for: 6s }
    expect: { fail: lost-write }
    control: { set: { unclean-election: false } }

  - name: canary-power-lost
    workload: log
    faults: [{ disk-loss: { node: all, at: 2s, until: { acknowledged: 20 }, at_most: 1s } }]
    expect: { fail: lost-write }
    control: { set: { flush-messages: 1 } }

  # n3 is slow, so n2 has messages that are not acknowledged yet when it takes over. They are sent again.
  - name: canary-leader-stopped
    target: { set: { idempotence: false } }
    workload: log
    timeout: 5s
    faults: &leader-stopped
      - delay: { node: n3, by: 400ms, at: 1s, for: 4s }
      - stop: { node: n1, at: 3s, for: 1s }
    expect: { fail: duplicate }
    control: { set: { idempotence: true } }

  - name: leader-stopped-at-least-once
    target: { set: { idempotence: false } }
    workload: { log: { duplicates: true } }
    timeout: 5s
    faults: *leader-stopped
