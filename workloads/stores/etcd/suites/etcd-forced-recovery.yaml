# A cluster loses its quorum for good, and the survivor is forced to go on alone. etcd 3.4.3 panics if a
# member ever joined as a learner: https://github.com/etcd-io/etcd/issues/12285
suite: etcd-forced-recovery
target: { etcd: { nodes: 2, spares: 1 } }
defaults: { clients: 4, rate: 50, duration: 60s, timeout: 1500ms }
tests:
  - name: force-new-cluster
    workload: set
    stop: after-faults
    faults:
      - membership: { change: add, at: 1s, label: grow }
      # A forced recovery drops the entries that the survivor doesn't know to be committed, so writes stop first.
      - partition: { isolate: all, scope: clients, action: reject, for: 2s, label: quiet, trigger: { event: fault-healed, label: grow } }
      - kill: { node: n2, trigger: &grown { event: fault-active, label: quiet, delay: 1s }, until: &alone { trigger: { event: fault-healed, label: drop-n3 } }, at-most: 40s }
      - kill: { node: n3, trigger: *grown, until: *alone, at-most: 40s, label: loss }
      - restart: { node: n1, set: { options: --force-new-cluster }, label: force, trigger: { event: fault-active, label: loss } }
      # etcd has already dropped these two. The steps confirm that, and keep them down for good.
      - membership: { change: remove, node: n2, label: drop-n2, trigger: { event: fault-healed, label: force } }
      - membership: { change: remove, node: n3, label: drop-n3, trigger: { event: fault-healed, label: drop-n2 } }
      - restart: { node: n1, set: { options: "" }, trigger: { event: fault-healed, label: drop-n3 } }
