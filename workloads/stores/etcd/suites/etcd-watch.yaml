# Reproduces known watch bugs in old versions of etcd. docs/stores/etcd.md says which test
# shows which bug, and in which versions.
suite: etcd-watch
target: { etcd: { options: --pre-vote } }
defaults: { clients: 24, rate: 150, duration: 10s, timeout: 1500ms }
tests:
  # Watchers reconnect to other members every 300 ms.
  - name: leader-cut-off
    workload: { watch: { watchers: 6 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 4s } }]

  # A watcher that is told that its revision was compacted continues at the oldest one, which is often a
  # deletion.
  - name: compaction
    target: { set: { options: --pre-vote --auto-compaction-retention=1s } }
    workload: { watch: { watchers: 8, wait-ms: 150, deletes: 40 } }
    faults: [{ kill: { node: follower, at: 2s, every: 3s, for: 500ms } }]

  # The watches at n1 stay open while it is cut off, and while it installs a snapshot. A leader sends one
  # only if its log lacks the missing entries: it keeps the last 5,000, but not across a restart.
  - name: snapshot
    target: { set: { options: --pre-vote --snapshot-count=20 } }
    workload: { watch: { watchers: 15, wait-ms: 18000 } }
    clients: 30
    rate: 50
    duration: 17s
    faults:
      - partition: { isolate: n1, scope: peers, at: 3s, for: 8s }
      - kill: { node: n2, at: 8s, for: 200ms }
      - kill: { node: n3, at: 8s, for: 200ms }
