# MySQL's binary log formats, with a write that depends on the time. docs/stores/mysql.md explains the results.
suite: mysql-statements
target: { mysql: { nodes: 2 } }
defaults: { clients: 4, rate: 60, duration: 5s, timeout: 1s }
tests:
  # Each write has the condition `SYSDATE() < deadline`. A replica that was cut off evaluates it too late.
  - name: sysdate-statements
    target: { set: { writes: sysdate, binlog-format: STATEMENT } }
    workload: { set: { lists: 0 } }
    faults: &late [{ partition: { isolate: follower, scope: peers, at: 1s, for: 2500ms } }]
    expect: { fail: divergence }
    control: { set: { binlog-format: ROW } }

  # MySQL knows that this statement is unsafe, and logs its rows.
  - name: sysdate-mixed
    target: { set: { writes: sysdate, binlog-format: MIXED } }
    workload: { set: { lists: 0 } }
    faults: *late

  # The binary log has the time at which each statement began, and a replica uses it for `NOW()`.
  - name: now-statements
    target: { set: { writes: now, binlog-format: STATEMENT } }
    workload: { set: { lists: 0 } }
    faults: *late
