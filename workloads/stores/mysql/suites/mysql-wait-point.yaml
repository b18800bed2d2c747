# Semi-synchronous MySQL with AFTER_COMMIT shows clients a commit that a failover loses. docs/stores/mysql.md
# explains the results.
suite: mysql-wait-point
target: { mysql: { nodes: 2, semi-sync: 1, semi-sync-timeout: 3600000 } }
tests:
  # The source is killed while its replica is cut off, and before that replica is promoted. So there are
  # never two sources, and the wait point is the only reason for a stale read. Writers wait until their
  # timeout, so there are enough clients for the reads in between.
  - name: source-cut-off-and-killed
    target: { set: { wait-point: AFTER_COMMIT } }
    workload: { register: { keys: 16, reads: 80, compare-and-sets: 0 } }
    clients: 20
    rate: 100
    timeout: 500ms
    duration: 9s
    faults:
      - partition: { isolate: n2, scope: peers, at: 1s, for: 2500ms }
      - kill: { node: n1, at: 2500ms, until: { other-leader: true }, at-most: 6s }
      - promote: { node: n2, at: 3500ms, for: 1s }
    expect: { fail: stale-read }
    control: { set: { wait-point: AFTER_SYNC } }
