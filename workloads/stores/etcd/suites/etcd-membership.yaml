# etcd members are added, removed and replaced under load. A new member is a learner until it
# has caught up. A removed member exits, and comes back without its data.
#
# etcd refuses to add a member until the others have been connected for 5 s, so the changes are slow.
suite: etcd-membership
target: { etcd: { spares: 1, options: --pre-vote } }
defaults: { clients: 9, rate: 100, duration: 22s, timeout: 1500ms }
tests:
  - name: leader-removed
    workload: { register: { keys: 8 } }
    faults: [{ membership: { change: remove, node: leader, at: 4s, for: 8s } }]
    gates: { lost-writes: "= 0" }

  - name: follower-replaced
    workload: set
    duration: 30s
    faults: [{ membership: { change: replace, node: follower, at: 4s, for: 14s } }]
    gates: { lost-writes: "= 0" }

  # The change continues with the next leader.
  - name: added-while-the-leader-is-killed
    workload: { register: { keys: 8 } }
    duration: 26s
    faults:
      - membership: { change: add, at: 5s, for: 16s }
      - kill: { node: leader, at: 5500ms, for: 1s }
    gates: { lost-writes: "= 0" }
