# MySQL's isolation levels, on one server and without faults. docs/stores/mysql.md explains the results.
suite: mysql-isolation
target: { mysql: { nodes: 1 } }
defaults: { clients: 10, rate: max, duration: 4s, timeout: 2s }
tests:
  # A transaction sees an append of another one that appends again before it commits.
  - name: read-uncommitted
    target: { set: { isolation: READ-UNCOMMITTED } }
    workload: &transactions { append: { steps: 4, keys: 1000 } }
    consistency: read-committed
    expect: { fail-without-faults: g1b }
    may-break: [g1a] # Dirty reads also see the appends of transactions that are then rolled back.
    control: { set: { isolation: READ-COMMITTED } }

  # The default level reads from a snapshot, but writes to the newest version of a row.
  - name: repeatable-read
    workload: *transactions
    expect: { fail-without-faults: g-single }
    control: { set: { isolation: SERIALIZABLE } }

  - name: reads-for-update
    target: { set: { transaction-reads: for-update } }
    workload: *transactions
