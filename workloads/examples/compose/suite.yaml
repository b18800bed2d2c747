suite: etcd-compose
target:
  like: etcd
  compose: compose.yaml
  containers: [etcd1, etcd2, etcd3]
  backup: bash backup.sh {cluster}-{node} {snapshot}
  set: { reads: linearizable }
  when: { reads: { serializable: { consistency: { linearizable: true } } } }
defaults: { clients: 9, rate: 100, duration: 13s, timeout: 1500ms }
tests:
  - { name: leader-killed, workload: register, faults: [{ kill: { node: leader, at: 2s, for: 2s } }], gates: &gates { recovery: "<= 6s", lost-writes: "= 0" } }
  - { name: leader-cut-off, workload: register, faults: [{ partition: { isolate: leader, at: 2s, for: 4s } }], gates: *gates }
  - { name: leader-may-not-write, workload: register, faults: [{ disk-full: { node: leader, refuses: writes, at: 2s, for: 2s } }], gates: *gates }
  - { name: queue-leader-killed, workload: queue, faults: [{ kill: { node: leader, at: 2s, for: 2s } }], gates: { recovery: "<= 6s" } }
  - { name: canary-snapshot-while-cut-off, workload: { set: { lists: 0 } }, backup: 3s,
      faults: [{ partition: { isolate: n1, at: 1s, for: 9s } }], expect: { fail-without-faults: stale-read },
      target: { set: { snapshot: as-is } }, control: { set: { snapshot: caught-up } } }
  - { name: canary-serializable-reads, workload: { register: { reads: 80, compare-and-sets: 10 } },
      faults: [{ partition: { isolate: leader, at: 2s, for: 6s } }], expect: { fail-without-faults: stale-read },
      target: { set: { reads: serializable } }, control: { set: { reads: linearizable } } }
