# A durable RabbitMQ queue, declared at n1. Each client uses one node, and a message counts as written when
# it is confirmed. At the end a consumer drains the queue.
suite: rabbitmq
target: rabbitmq
defaults: { clients: 9, rate: 100, duration: 6s, timeout: 2s }
tests:
  - name: queue-leader-cut-off
    workload: { set: { lists: 0 } }
    duration: 45s
    stop: after-faults
    # Until the others have found a leader and confirmed messages.
    faults: [{ partition: { isolate: n1, at: 1s, until: { acknowledged: 100 }, at-most: 40s } }]

  # Many client libraries publish transient messages unless they are told otherwise. A classic queue
  # confirms them from memory. A quorum queue writes every message to disk, at a majority of the nodes.
  - name: canary-queue-leader-killed
    target: { set: { queue: classic, messages: transient } }
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: n1, at: 2s, for: 1s } }]
    expect: { fail: lost-write }
    control: { set: { queue: quorum } }
