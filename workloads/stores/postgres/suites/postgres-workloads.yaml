# Transfers, counters and unique IDs on PostgreSQL, each with the default that breaks it. docs/stores/postgres.md
# explains the results.
suite: postgres-workloads
target: postgres
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  # With read committed, each statement has its own snapshot, and a transfer overwrites concurrent ones.
  - name: canary-bank
    target: { set: { options: -c deadlock_timeout=20ms } }
    workload: bank
    duration: 4s
    expect: { fail-without-faults: wrong-total }
    may-break: [lost-update] # Two transfers can start from the same balance.
    control: { set: { isolation: repeatable-read } }

  # The old and the new primary increment from the same value. There are no reads, because the old
  # primary would answer them with old data in the control too.
  - name: canary-counter
    workload: { counter: { reads: 0 } }
    duration: 15s
    stop: after-faults
    faults:
      # The workload changes its keys at the heal, so the new primary must have led for a while by then.
      - partition:
          isolate: n1
          scope: peers
          at: 2s
          until: { trigger: { event: fault-healed, match: promote } }
          at-most: 10s
      - promote: { node: follower, at: 3s, for: 2s }
      - stop: { node: n1, trigger: { event: fault-healed, match: partition }, at-most: 12s, for: 100ms }
    expect: { fail: lost-update }
    control: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }

  # The new primary gives out the IDs that the old one gave out while it was cut off.
  - name: canary-unique-ids
    workload: unique-ids
    faults:
      - partition: { isolate: n1, scope: peers, at: 2s, for: 3s }
      - promote: { node: follower, at: 3s, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: duplicate }
    may-break: [lost-write] # The IDs repeat because the standby lacks the increments.
    control: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }
