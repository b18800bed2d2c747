# Redis with WAIT 1, and a paused master that resumes at the moment of the failover. The third node still
# follows the old master, and satisfies its WAIT 1 until the Sentinels reconfigure it. Only WAIT 2, which
# needs all three nodes, keeps these writes.
suite: redis-wait
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 14s, timeout: 1s }
tests:
  - name: canary-master-returns-early
    target: { set: { wait: 1 } }
    workload: { set: { lists: 0 } }
    faults: [{ pause: { node: leader, at: 1s, until: { other-leader: true }, at-most: 11s } }]
    expect: { fail: lost-write }
    control: { set: { wait: 2 } }
