# MongoDB transactions keep snapshot isolation through a failover. With `w: 1`, committed transactions are
# rolled back. The `mongodb` suite explains the faults.
suite: mongodb-transactions
target: { mongodb: { read-concern: snapshot } }
defaults: { clients: 6, rate: 25, duration: 12s, timeout: 2s }
tests:
  # Long lists, so that the new primary appends to those that the old one has changed.
  - name: canary-two-primaries
    target: { set: { write-concern: 1 } }
    workload: { append: { steps: 3, reads: 55, elements: 2000 } }
    consistency: snapshot-isolation
    faults:
      - partition: { isolate: n1, action: reject, at: 1500ms, for: 6s }
      - reset: { node: n2, at: 1700ms, for: 700ms }
      - reset: { node: n3, at: 1700ms, for: 700ms }
      - promote: { node: follower, at: 2500ms, for: 2s }
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
