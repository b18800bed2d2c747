# Kafka when the leader is the last in-sync replica: min.insync.replicas, and unclean elections.
# n1 and n2 are brokers, and n3 is the controller. When n2 is cut off, n1 becomes the leader of all partitions.
suite: kafka-in-sync
target: { kafka: { nodes: 3 } }
defaults: { clients: 16, rate: 25, duration: 13s, timeout: 1s }
tests:
  # With one in-sync replica, acks=all means one copy, in memory. n1 leads again, and n2 truncates its log.
  - name: canary-last-replica-loses-power
    workload: log
    faults:
      - partition: { isolate: n2, scope: peers, at: 2s, for: 9s }
      - power-failure: { node: n1, at: 9s, for: 300ms }
    expect: { fail: lost-write }
    control: { set: { min-in-sync: 2 } }

  # The control has no leader until n1 is back.
  - name: canary-last-replica-killed
    target: { set: { unclean-election: true } }
    workload: log
    duration: 18s
    faults:
      - partition: { isolate: n2, scope: peers, at: 2s, for: 8s }
      - kill: { node: n1, at: 9s, for: 6s }
    expect: { fail: lost-write }
    control: { set: { unclean-election: false } }
