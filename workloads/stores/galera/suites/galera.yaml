# MariaDB with Galera, where every node accepts writes. Each client uses one node. docs/stores/galera.md explains the
# results.
suite: galera
target: galera
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  # All servers are killed at once, and none flushes its log at every commit. With the default flush
  # interval of one second, some runs lose nothing.
  - name: all-killed
    target: { set: { flush: 0, flush-every: 60 } }
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: all, at: 4s, for: 100ms } }]
    expect: { fail: lost-write }
    control: { set: { flush: 1 } }

  # An isolated node rejects its clients, and catches up later.
  - name: node-cut-off
    target: { set: { sync-wait: 1 } }
    workload: { register: { keys: 8 } }
    faults: [{ partition: { isolate: n1, at: 1s, for: 4s } }]
    gates: { lost-writes: "= 0" }

  # `FOR UPDATE` locks rows on one server only, so two transactions on different servers can each miss the
  # other's writes. The control has a single server.
  - name: canary-transactions
    target: { set: { transaction-reads: for-update } }
    workload: { append: { steps: 4 } }
    rate: 400
    duration: 8s
    expect: { fail-without-faults: g2 }
    control: { nodes: 1 }
