# A Cassandra node misses writes and deletes for longer than gc_grace_seconds. Tombstones and hints both
# expire after that time, so the node keeps deleted keys, and nothing tells it.
suite: cassandra-deletes
target: { cassandra: { timestamps: client } }
defaults: { clients: 30, rate: 30, duration: 14s, timeout: 3s }
tests:
  - name: canary-node-misses-deletes
    target: { set: { gc-grace: 3 } }
    consistency: eventual
    conflicts: last-writer-wins
    workload: { deletes: { keys: 60, reads: 20, deletes: 45 } }
    faults: [{ partition: { isolate: n1, scope: peers, at: 5s, for: 9s } }]
    expect: { fail: divergence }
    control: { set: { gc-grace: 864000 } }
