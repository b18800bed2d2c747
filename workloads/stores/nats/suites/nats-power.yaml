# All NATS servers lose power at once. By default they sync every 2 minutes, so only data older than 30 s
# survives, which the kernel has written back by itself. `sync: always` needs NATS 2.10 or later.
suite: nats-power
target: { nats: { version: 2.10.27, reads: leader } }
defaults: { clients: 9, rate: 50, duration: 46s, timeout: 1500ms }
tests:
  - name: canary-power-lost
    workload: { register: { keys: 8, reads: 30, compare-and-sets: 0 } }
    faults: [{ power-failure: { node: all, at: 38s, for: 500ms } }]
    expect: { fail: lost-write }
    control: { set: { sync: always } }
