# A leader is deposed without a restart, while clients renew a lease. docs/stores/etcd.md explains the results.
suite: etcd-leases
target: { etcd: { election-timeout: 300, options: --pre-vote } }
defaults: { clients: 12, rate: 50, duration: 8s, timeout: 800ms }
tests:
  - name: leader-cut-off
    workload: &leases { lock: { ttl-ms: 1000 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 1s, for: 1500ms } }]

  # The pause outlasts the lease. The old leader then revokes it, although its successor has renewed it.
  - name: leader-paused
    workload: *leases
    faults: [{ pause: { node: leader, at: 1s, for: 3s } }]
