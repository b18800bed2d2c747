# The tests from the `mysql-statements` suite on the built-in profile that imitates it. Its `now()`
# is MySQL's `SYSDATE()`; it has nothing like MySQL's `NOW()`.
suite: mysql-statements
defaults: { clients: 4, rate: 60, duration: 5s, timeout: 1s }
tests:
  - name: sysdate-statements
    target: { store: { nodes: 2, profile: mysql-async, writes: timed-statements, set: { election: manual, demote: never, log-format: statement } } }
    workload: { set: { lists: 0 } }
    faults: &late [{ partition: { isolate: follower, scope: peers, at: 1s, for: 2500ms } }]
    expect: { fail: divergence }
    control: { store: { nodes: 2, profile: mysql-async, writes: timed-statements, set: { election: manual, demote: never, log-format: row } } }

  - name: sysdate-mixed
    target: { store: { nodes: 2, profile: mysql-async, writes: timed-statements, set: { election: manual, demote: never, log-format: mixed } } }
    workload: { set: { lists: 0 } }
    faults: *late
