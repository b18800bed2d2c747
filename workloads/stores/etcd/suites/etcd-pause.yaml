# A search for a known bug, not a gate: etcd 3.4 has returned stale reads after its leader's process
# was paused (issue 20418 of etcd). If the run fails, do not change the suite to make it pass. Most
# operations are reads, sent without a pause, while the leader is paused twice.
suite: etcd-pause
target:
  etcd: { nodes: 3 }
defaults: { clients: 12, rate: max, duration: 8s, timeout: 2s }
runs:
  - name: leader-paused
    workload: { register: { keys: 4, reads: 70, compare-and-sets: 5 } }
    faults:
      - pause: { node: leader, at: 1500ms, until: { other_leader: true }, at_most: 3s }
      - pause: { node: leader, at: 4500ms, until: { other_leader: true }, at_most: 3s }
