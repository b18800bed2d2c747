# MySQL with Group Replication: three members that elect a primary. docs/stores/mysql-group.md explains the results.
suite: mysql-group
target: mysql-group
defaults: { clients: 12, rate: 60, duration: 13s, timeout: 500ms }
tests:
  - name: primary-killed
    # Most lists are sent during the failover, and fail.
    workload: { set: { lists: 100 } }
    faults: [{ kill: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 20 }, at-most: 11500ms } }]

  - name: primary-paused
    workload: { set: { lists: 0 } }
    faults: [{ pause: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 20 }, at-most: 11500ms } }]

  # A primary without a majority cannot commit, but it answers reads after another one has been elected.
  - name: primary-cut-off
    workload: { register: { keys: 2, reads: 80, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 1s, for: 11s } }]
    expect: { fail: stale-read }
    control: { set: { consistency-level: BEFORE } }
