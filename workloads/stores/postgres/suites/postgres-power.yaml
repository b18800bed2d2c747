# All PostgreSQL nodes lose power at once, and the primary restarts as the primary. With `synchronous_commit
# = off` it has acknowledged writes that are not on its disk.
suite: postgres-power
target: postgres
defaults: { clients: 9, rate: 200, duration: 6s, timeout: 1s }
tests:
  - name: canary-power-lost
    target: { set: { commit: "off" } }
    workload: { set: { lists: 0 } }
    faults: [{ power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s } }]
    expect: { fail: lost-write }
    control: { set: { commit: "on" } }
