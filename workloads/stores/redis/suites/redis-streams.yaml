# Redis streams as logs, while all nodes lose power at once. By default Redis syncs its log once per second.
# Messages since then are lost, and new ones get their IDs.
suite: redis-streams
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: canary-power-lost
    workload: log
    faults: [{ power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s } }]
    expect: { fail: lost-write }
    control: { set: { sync: always } }
