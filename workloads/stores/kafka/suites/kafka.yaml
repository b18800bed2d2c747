# Kafka with acks=1 versus acks=all, and with a power failure on all nodes.
# n1 to n3 are brokers, and n4 is the controller. At first n1 is the leader of p000 and p003.
suite: kafka
target: kafka
# A send to a partition without a leader blocks its client, so there are many clients.
defaults: { clients: 24, rate: 30, duration: 11s, timeout: 2s }
tests:
  - name: leader-killed
    workload: log
    faults: [{ kill: { node: leader of p000, otherwise: n1, at: 2s, for: 5s } }]

  - name: leader-paused
    workload: log
    faults: [{ pause: { node: n1, at: 2s, for: 6s } }]

  # The old leader acknowledges until it hears of its successor, and then truncates its log.
  - name: canary-leader-cut-off
    target: { set: { acks: 1 } }
    workload: log
    faults: [{ partition: { isolate: n1, scope: peers, at: 2s, for: 6s } }]
    expect: { fail: lost-write }
    control: { set: { acks: all } }

  - name: canary-power-lost
    workload: log
    # The first syncs on the file layer are slow.
    timeout: 5s
    duration: 12s
    faults: [{ power-failure: { node: all, at: 10s, for: 300ms } }]
    expect: { fail: lost-write }
    control: { set: { flush-messages: 1 } }
