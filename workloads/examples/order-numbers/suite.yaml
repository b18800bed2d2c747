# A workload in two shell scripts: take order numbers from a counter, and check that none repeats.
suite: order-numbers
target: store
defaults: { clients: 3, rate: 12, duration: 5s }
tests:
  # With asynchronous replication, the old leader and its successor count on from the same number.
  - name: leader-cut-off
    target: { store: { profile: async } }
    workload: { commands: { in: . } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 1s, for: 3s } }]
    expect: { fail-check: "command:finally_unique.sh" }
    control: { store: { profile: raft } }
