# The power fails at all nodes of etcd at once. etcd syncs every write before it acknowledges it. With
# `--unsafe-no-fsync` it does not, and only what the kernel has written back by itself is left: what is
# older than 30 s. That option needs etcd 3.4.10 or later.
suite: etcd-power
target: etcd
defaults: { clients: 9, rate: 50, duration: 42s, timeout: 1500ms }
runs:
  - name: canary-power-lost
    target: { set: { options: --unsafe-no-fsync } }
    workload: { set: { lists: 0 } }
    faults: [{ disk-loss: { node: all, at: 38s, for: 500ms } }]
    expect: { fail: lost-write }
    control: { set: { options: "" } }
