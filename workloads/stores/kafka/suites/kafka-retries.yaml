# Kafka producers resend messages after a lost response, with and without idempotence.
# n1 and n2 are brokers, and n3 is the controller. n2 confirms messages late, so n1 has many that are stored
# but not acknowledged when its clients' connections are reset, and when it hands its partitions to n2.
suite: kafka-retries
target: { kafka: { nodes: 3, idempotence: "false" } }
defaults: { clients: 48, rate: 40, duration: 11s, timeout: 5s }
tests:
  - name: canary-answers-lost
    workload: log
    faults: &answers-lost
      - delay: { node: n2, by: 700ms, direction: outbound, at: 1s, for: 7s }
      - reset: { node: n1, scope: clients, at: 3s, for: 100ms }
      - stop: { node: n1, at: 5s, for: 2s }
    expect: { fail: duplicate }
    control: { set: { idempotence: true } }

  - name: answers-lost-at-least-once
    workload: { log: { duplicates: true } }
    faults: *answers-lost
