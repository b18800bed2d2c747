# Two crashes during the first start after which a member never serves. Both tests fail.
# See docs/stores/etcd.md.
suite: etcd-first-start
target: { etcd: { nodes: 1 } }
defaults: { clients: 3, rate: 100, duration: 2s }
tests:
  # https://github.com/etcd-io/etcd/issues/12578
  - name: killed-with-an-empty-log
    workload: { set: { lists: 0 } }
    faults:
      - kill: { node: source, trigger: { during: first-start, event: file-sync, match: member }, for: 250ms }

  # https://github.com/etcd-io/etcd/issues/16596
  - name: new-database-torn
    workload: { set: { lists: 0 } }
    faults:
      - disk-torn:
          node: source
          only-contents: true
          seed: 1
          trigger: { during: first-start, event: file-sync, match: member/snap/db }
          for: 250ms
