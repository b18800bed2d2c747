# MariaDB with Galera. Each client stays at one node, and every node takes writes. docs/stores/galera.md
# explains the results.
suite: galera
target: galera
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
runs:
  # All servers die at once, as in a rack without power, and none of them has written its log at every
  # commit. With the default of one second between two writes of the log, some runs lose nothing.
  - name: all-killed
    target: { set: { flush: 0, flush-every: 60 } }
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: all, at: 4s, for: 100ms } }]
    expect: { fail: lost-write }
    control: { set: { flush: 1 } }

  # A node that is cut off refuses its clients, and gets later what it has missed.
  - name: node-cut-off
    target: { set: { sync-wait: 1 } }
    workload: { register: { keys: 8 } }
    faults: [{ partition: { isolate: n1, at: 1s, for: 4s } }]
    gates: { lost-writes: "= 0" }

  # `FOR UPDATE` locks rows at one server only. So two transactions at two servers can each miss what the
  # other one writes. With a single server nothing is missed.
  - name: canary-transactions
    target: { set: { transaction-reads: for-update } }
    workload: { append: { steps: 4 } }
    rate: 400
    duration: 8s
    expect: { fail-without-faults: g2 }
    control: { nodes: 1 }
