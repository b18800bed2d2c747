# MariaDB with a primary, two replicas, and an operator who promotes a replica when the primary is gone.
# Nobody tells the clients of the old primary. docs/stores/mariadb.md explains the results.
suite: mariadb
target: mariadb
defaults: { clients: 9, rate: 200, duration: 7s, timeout: 1s }
runs:
  # The primary is cut off from its replicas, but not from its clients. Later it becomes a replica.
  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, for: 3s }
      - promote: { node: follower, at: 2s, for: 2s }
      - stop: { node: n1, at: 5s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { semi-sync: 1 } }

  # A semi-synchronous primary that hears of no replica for long enough goes on without them.
  - name: semi-sync-timeout
    target: { set: { semi-sync: 1, semi-sync-timeout: 500 } }
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, for: 3s }
      - promote: { node: follower, at: 2s, for: 2s }
      - stop: { node: n1, at: 5s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { semi-sync-timeout: 10000 } }

  # A replica that is cut off goes on answering reads. The report shows its `Seconds_Behind_Master` beside
  # the age of what clients read.
  - name: replica-cut-off
    workload: { bounded-reads: { within-ms: 4000 } }
    duration: 5500ms
    faults: [{ partition: { isolate: n3, scope: peers, at: 1s, for: 2s } }]
    gates: { lag: "<= 4s" }

  # A dump of a replica has what the replica has applied. This one is two seconds behind.
  - name: canary-backup
    target: { set: { replica-delay: 2, backup-of: replica } }
    workload: { set: { lists: 0 } }
    duration: 4s
    backup: 3s
    expect: { fail-without-faults: stale-read }
    control: { set: { backup-of: primary } }

  # With the default isolation, repeatable read, a transaction can read a row and then write it without
  # having seen what another one has written in between.
  - name: canary-transactions
    workload: { append: { steps: 4 } }
    rate: 400
    duration: 5s
    expect: { fail-without-faults: g-single }
    control: { set: { transaction-reads: for-update } }
