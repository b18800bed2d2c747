# Redis with Sentinel, where some clients stay at one node and others follow the master. A
# master acknowledges writes that no replica has. In both canaries the old master returns after a failover
# and accepts writes for about ten seconds. They are lost when the Sentinels make it a replica. The controls
# wait for a replica (WAIT 1), and lose nothing. There are no reads, because an old master would serve stale
# data.
suite: redis
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 12s, timeout: 1s }
tests:
  - name: canary-master-killed
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 10s }
    expect: { fail: lost-write }
    control: { set: { wait: 1 } }

  - name: canary-master-paused
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 10s }
    expect: { fail: lost-write }
    control: { set: { wait: 1 } }

  # A snapshot of an isolated replica lacks recent writes. The control takes a snapshot of the master.
  - name: canary-backup
    target: { set: { backup-of: replica } }
    workload: { set: { lists: 0 } }
    duration: 5500ms
    backup: 3s
    faults: [{ partition: { isolate: n2, scope: peers, at: 1s, for: 4s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { backup-of: master } }

  # Replication does not depend on the time of day. The clocks of the Sentinels stay correct.
  - name: master-clock-jumps
    workload: { set: { lists: 0 } }
    duration: 6s
    faults: [{ clock-jump: { node: leader, by: 1h, to: back, at: 1s, for: 3s } }]
