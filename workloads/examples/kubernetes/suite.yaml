# Three etcd pods on Kubernetes. Use a cluster that you can afford to break.
suite: etcd-kubernetes
target:
  like: etcd
  kubernetes: { context: staging, namespace: test, pods: app=etcd, port: 2379 }
  set: { reads: linearizable }
  when: { reads: { serializable: { consistency: { linearizable: true } } } }
defaults: { clients: 9, rate: 60, duration: 12s, timeout: 2s }
tests:
  - name: leader-killed
    workload: register
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
  - name: leader-paused
    workload: register
    faults: [{ pause: { node: leader, at: 2s, for: 4s } }]
  - name: leader-cut-off
    workload: register
    faults: [{ partition: { isolate: leader, at: 2s, for: 4s } }]
  - name: leader-deleted
    workload: register
    faults: [{ stop: { node: leader, at: 2s, for: 3s } }]
  - name: canary-serializable-reads
    workload: { register: { reads: 80, compare-and-sets: 10 } }
    faults: [{ partition: { isolate: leader, at: 2s, for: 6s } }]
    expect: { fail-without-faults: stale-read }
    target: { set: { reads: serializable } }
    control: { set: { reads: linearizable } }
