# All etcd nodes lose power at once. etcd syncs every write before acknowledging it. With
# `--unsafe-no-fsync` (etcd 3.4.10 or later) only data older than 30 s survives, which the kernel has
# written back by itself.
suite: etcd-power
target: etcd
defaults: { clients: 9, rate: 50, duration: 42s, timeout: 1500ms }
tests:
  - name: canary-power-lost
    target: { set: { options: --unsafe-no-fsync } }
    workload: { set: { lists: 0 } }
    faults: [{ power-failure: { node: all, at: 38s, for: 500ms } }]
    expect: { fail: lost-write }
    may-break: [came-back] # A member that kept more committed entries than the new leader cannot follow it.
    control: { set: { options: "" } }
