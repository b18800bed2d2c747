# Redis Cluster with three shards, and clients that follow MOVED and ASK. A master acknowledges writes that
# its replica does not have. The failover tests read only at the end, because an isolated master
# also serves writes that will be lost. docs/stores/redis-cluster.md explains the results.
suite: redis-cluster
target: redis-cluster
defaults: { clients: 24, rate: 40, duration: 10s, timeout: 1s }
tests:
  # The master accepts writes until the node timeout. Then its replica replaces it.
  - name: canary-master-cut-off
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: leader, at: 1s, until: { other-leader: true }, at-most: 8500ms }
    expect: { fail: lost-write }
    control: { set: { wait: 1 } }

  # The master is back before the node timeout, without its data, and its replica copies that, so WAIT
  # does not help. With `sync: everysec` the control could lose writes too, during a slow sync.
  - name: canary-master-restarts
    target: { set: { sync: always, wait: 1 } }
    workload: { set: { lists: 0 } }
    rate: 80
    duration: 7s
    faults: [{ kill: { node: leader, at: 2s, for: 500ms } }]
    expect: { fail: lost-write }
    control: { set: { appendonly: "yes" } }

  - name: master-paused
    target: { set: { wait: 1 } }
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: leader, at: 1s, until: { other-leader: true }, at-most: 8500ms }

  - name: resharding
    workload: { register: { keys: 8 } }
    rate: 150
    duration: 8s
    faults: [{ task: { name: reshard, at: 1s, for: 6500ms } }]
