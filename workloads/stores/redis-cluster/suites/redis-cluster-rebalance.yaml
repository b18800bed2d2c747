# The cluster grows from three shards to four, and `redis-cli --cluster rebalance` moves a quarter of the slots
# to the new shard. The faults are too short for a failover, which could lose writes by design.
suite: redis-cluster-rebalance
target: { redis-cluster: { spares: 2, appendonly: "yes", sync: always } }
defaults: { clients: 8, rate: 100, duration: 2m, timeout: 2s }
tests:
  - name: add-a-shard
    workload: { register: { keys: 32 } }
    stop: after-faults
    steps:
      - faults: [membership: { change: add, must-succeed: true, at: 1s }]
      - faults: [membership: { change: add, must-succeed: true }]
      - faults:
          - task: { name: rebalance, node: n1, for: 100s }
          - kill: { node: n8, at: 1s, for: 500ms }
          - pause: { node: n7, at: 1s, for: 1s }
          - partition: { isolate: n2, action: stall, at: 2s, for: 1s }
