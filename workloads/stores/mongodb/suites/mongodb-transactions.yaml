# MongoDB transactions keep snapshot isolation through a failover, but are not serializable. With `w: 1`,
# committed transactions are rolled back.
suite: mongodb-transactions
target: { mongodb: { read-concern: snapshot } }
defaults: { clients: 12, rate: 60, duration: 10s, timeout: 2s }
runs:
  # Long lists, so that the new primary appends to those that the old one has changed.
  - name: canary-two-primaries
    target: { set: { write-concern: 1 } }
    workload: { append: { steps: 4, elements: 2000 } }
    consistency: snapshot-isolation
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, for: 6s }
      - promote: { node: follower, at: 3s, for: 2s }
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
