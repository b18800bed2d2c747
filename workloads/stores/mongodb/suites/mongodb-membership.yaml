# MongoDB replica set members are removed and replaced under load. A new member gets its vote
# after its initial sync. A primary cannot remove itself, so it steps down first.
suite: mongodb-membership
target: { mongodb: { spares: 1, read-concern: linearizable } }
defaults: { clients: 12, rate: 40, timeout: 2s }
tests:
  - name: primary-removed
    workload: { register: { keys: 8 } }
    duration: 18s
    faults: [{ membership: { change: remove, node: leader, at: 2s, for: 9s } }]

  - name: secondary-replaced
    workload: { set: { lists: 0 } }
    duration: 36s
    faults: [{ membership: { change: replace, node: follower, at: 2s, for: 20s } }]
    gates: { lost-writes: "= 0" }
