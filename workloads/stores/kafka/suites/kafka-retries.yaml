# Kafka's producers send messages again when a leader stops, with and without idempotence.
# n1 and n2 are brokers, and n3 is the controller. n2 confirms messages late, so when it takes over it has
# some that were not acknowledged yet.
suite: kafka-retries
target: { kafka: { nodes: 3, idempotence: false } }
defaults: { clients: 48, rate: 40, duration: 10s, timeout: 5s }
runs:
  - name: canary-leader-stopped
    workload: log
    faults: &leader-stopped
      - delay: { node: n2, by: 1s, direction: outbound, at: 1s, for: 6s }
      - stop: { node: n1, at: 4s, for: 2s }
    expect: { fail: duplicate }
    control: { set: { idempotence: true } }

  - name: leader-stopped-at-least-once
    workload: { log: { duplicates: true } }
    faults: *leader-stopped
