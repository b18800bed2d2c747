# The cluster grows from three shards to four, and `redis-cli --cluster rebalance` moves a quarter of the slots
# to the new shard. The faults are too short for a failover, which could lose writes by design.
suite: redis-cluster-rebalance
target: { redis-cluster: { spares: 2, appendonly: "yes", sync: always } }
defaults: { clients: 8, rate: 100, duration: 2m, timeout: 2s }
tests:
  - name: add-a-shard
    workload: { register: { keys: 32 } }
    stop: after-faults
    faults:
      - membership: { change: add, must-succeed: true, at: 1s, label: master }
      - membership: { change: add, must-succeed: true, label: replica, trigger: { event: fault-healed, label: master } }
      - task: { name: rebalance, node: n1, for: 100s, label: move, trigger: { event: fault-healed, label: replica } }
      - kill: { node: n8, for: 500ms, trigger: { event: fault-active, label: move, delay: 1s } }
      - pause: { node: n7, for: 1s, trigger: { event: fault-active, label: move, delay: 2s } }
      - partition: { isolate: n2, action: stall, for: 1s, trigger: { event: fault-active, label: move, delay: 4s } }
