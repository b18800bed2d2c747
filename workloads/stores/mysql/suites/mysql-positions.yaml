# MySQL failover by file and offset versus failover by GTIDs. docs/stores/mysql.md explains the results.
suite: mysql-positions
target: { mysql: { semi-sync: 1, semi-sync-timeout: 3600000 } }
tests:
  # n3 falls behind, the source is killed, and n2 is promoted. The operator points n3 at the current position
  # of n2, so n3 never gets what it has missed.
  - name: canary-replica-behind
    target: { set: { position: file-offset } }
    workload: { set: { lists: 0 } }
    clients: 9
    rate: 100
    duration: 20s
    stop: after-faults
    faults:
      - partition: { isolate: n3, scope: peers, at: 1s, for: 2s }
      - kill: { node: n1, at: 2500ms, until: { other-leader: true, acknowledged: 20 }, at-most: 16s }
      - promote: { node: n2, at: 3500ms, for: 1s }
    expect: { fail: divergence }
    control: { set: { position: gtid } }
