# MySQL with a source, two replicas, and an operator who promotes a replica when the source fails.
# docs/stores/mysql.md explains the results.
suite: mysql
target: mysql
defaults: { clients: 9, rate: 100, duration: 5s, timeout: 1s }
tests:
  # In the first three runs the source comes back, and no replica is promoted.
  - name: source-killed
    workload: set
    faults: [{ kill: { node: leader, at: 2s, for: 100ms } }]

  - name: source-paused
    workload: set
    faults: [{ pause: { node: leader, at: 1s, for: 2s } }]

  - name: power-failure
    workload: set
    faults: [{ power-failure: { node: all, at: 3500ms, for: 500ms } }]

  # The source is cut off from its replicas, but not from its clients, and a replica is promoted. The kill
  # waits for the heal; the old source then starts again as a replica.
  - name: source-cut-off
    workload: { set: { lists: 0 } }
    duration: 8s
    faults: &failover
      - partition: { isolate: n1, scope: peers, at: 1s, until: { other-leader: true }, at-most: 6500ms }
      - promote: { node: follower, at: 2500ms, for: 1s }
      - kill: { node: n1, at: 4s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { semi-sync: 1 } }

  # A semi-synchronous source falls back to asynchronous replication when no replica answers in time.
  - name: semi-sync-timeout
    target: { set: { semi-sync: 1, semi-sync-timeout: 500 } }
    workload: { set: { lists: 0 } }
    duration: 8s
    faults: *failover
    expect: { fail: lost-write }
    control: { set: { semi-sync-timeout: 10000 } }
