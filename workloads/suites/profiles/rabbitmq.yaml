# The test from the `rabbitmq` suite with a quorum queue, on the built-in profile that imitates it.
suite: rabbitmq
target: { store: { profile: raft } }
defaults: { clients: 9, rate: 100, duration: 12s, timeout: 2s }
tests:
  - name: queue-leader-cut-off
    workload: { set: { lists: 0 } }
    faults: [{ partition: { isolate: leader, at: 1s, until: { acknowledged: 100 }, at-most: 10s } }]
