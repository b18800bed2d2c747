# All Redis nodes lose power at once. Acknowledged writes that were not synced are lost on every node. By
# default Redis syncs its log once per second.
suite: redis-power
target: { redis: { appendonly: "yes" } }
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: canary-power-lost
    workload: { set: { lists: 0 } }
    faults: [{ power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s } }]
    expect: { fail: lost-write }
    control: { set: { sync: always } }
