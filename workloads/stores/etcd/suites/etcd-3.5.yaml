# etcd 3.5 with its default timeouts. The suite `etcd` explains these three runs.
suite: etcd-3.5
target: { etcd: { program: etcd-3.5 } }
defaults: { clients: 9, rate: 300, duration: 9s, timeout: 1500ms }
runs:
  - name: leader-killed
    workload: { register: { keys: 8 } }
    faults: [{ kill: { node: leader, at: 2s, for: 2s } }]
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  - name: leader-cut-off
    workload: { register: { keys: 8 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 4s } }]
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  - name: canary-snapshot-while-cut-off
    target: { set: { snapshot: as-is } }
    workload: { set: { lists: 0 } }
    backup: 3s
    duration: 12s
    faults: [{ partition: { isolate: n1, scope: peers, at: 1s, for: 9s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { snapshot: caught-up } }
