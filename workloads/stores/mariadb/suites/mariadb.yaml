# MariaDB with a primary, two replicas, and an operator who promotes a replica when the primary fails.
# Some clients stay at the old primary. docs/stores/mariadb.md explains the results.
suite: mariadb
target: mariadb
defaults: { clients: 9, rate: 200, duration: 7s, timeout: 1s }
tests:
  # The primary is cut off from its replicas, but not from its clients. Later it becomes a replica.
  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    duration: 30s
    stop: after-faults
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, until: { other-leader: true }, at-most: 24s }
      - promote: { node: follower, at: 2s, for: 2s }
      - stop: { node: n1, trigger: { event: fault-healed, match: partition, delay: 1s }, at-most: 27s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { semi-sync: 1 } }

  # A semi-synchronous primary falls back to asynchronous replication when no replica answers in time.
  - name: semi-sync-timeout
    target: { set: { semi-sync: 1, semi-sync-timeout: 500 } }
    workload: { set: { lists: 0 } }
    duration: 10s
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, until: { other-leader: true }, at-most: 7s }
      - promote: { node: follower, at: 2s, for: 2s }
      - stop: { node: n1, trigger: { event: fault-healed, match: partition, delay: 1s }, at-most: 9500ms, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { semi-sync-timeout: 10000 } }

  # An isolated replica keeps serving reads. The report compares its `Seconds_Behind_Master` with the
  # staleness that clients observe.
  - name: replica-cut-off
    workload: { bounded-reads: { within-ms: 4000 } }
    duration: 5500ms
    faults: [{ partition: { isolate: n3, scope: peers, at: 1s, for: 2s } }]
    gates: { lag: "<= 4s" }

  # A dump of a replica contains only what it has applied, and this replica is two seconds behind.
  - name: canary-backup
    target: { set: { replica-delay: 2, backup-of: replica } }
    workload: { set: { lists: 0 } }
    duration: 4s
    backup: 3s
    expect: { fail-without-faults: stale-read }
    control: { set: { backup-of: primary } }

  # With the default isolation, repeatable read, a transaction can read a row and then write it without
  # seeing a concurrent update.
  - name: canary-transactions
    workload: { append: { steps: 4 } }
    clients: 5
    rate: 400
    duration: 5s
    expect: { fail-without-faults: g-single }
    control: { set: { transaction-reads: for-update } }
