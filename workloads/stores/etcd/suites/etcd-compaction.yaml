# etcd compacts several times a second while its members are killed and restarted in turn. Kubernetes
# compacts every five minutes. At the end all members must hold the same data.
suite: etcd-compaction
target: { etcd: { options: --auto-compaction-retention=100ms } }
defaults: { clients: 24, rate: 3000, duration: 45s, timeout: 1500ms }
tests:
  - name: members-killed
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: follower, every: 1500ms, jitter: 100ms, for: 10ms } }]
