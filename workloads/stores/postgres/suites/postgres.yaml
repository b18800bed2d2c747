# PostgreSQL with a primary, two standbys, and an operator who promotes a standby when the primary fails.
# Some clients stay at the old primary. docs/stores/postgres.md explains the results.
suite: postgres
target: { postgres: { isolation: serializable } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  # The primary is cut off from its standbys, but not from its clients. Later it becomes a standby.
  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 2s, for: 3s }
      - promote: { node: follower, at: 3s, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }

  # The primary is paused until a standby is promoted, and then continues as a primary.
  - name: primary-paused
    workload: { set: { lists: 0 } }
    faults:
      - pause: { node: n1, at: 2s, for: 2s }
      - promote: { node: follower, at: 2500ms, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }

  # An isolated standby keeps serving reads, which grow staler for as long as the partition lasts.
  - name: standby-cut-off
    workload: { bounded-reads: { within-ms: 4000 } }
    duration: 5500ms
    faults:
      - partition: { isolate: n3, scope: peers, at: 2s, for: 2s }
    gates: { lag: "<= 4s" }

  # A base backup is taken while clients write. Restored, it must be a state that the primary was in.
  - name: backup-restored
    workload: { set: { lists: 0 } }
    duration: 4s
    backup: 2s

  # The primary dies and comes back as a standby. Nothing is lost, and all nodes hold the same data.
  - name: primary-killed
    target: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }
    workload: { register: { keys: 8 } }
    duration: 30s
    stop: after-faults
    faults:
      - kill: { node: n1, at: 2s, until: { trigger: { event: fault-healed, match: promote } }, at-most: 26s }
      - promote: { node: follower, at: 2500ms, for: 2s }
    gates: { lost-writes: "= 0" }

  # The same with serializable transactions over several lists. Most steps are reads: with more
  # appends, a third of the transactions at the primary end in a serialization failure or a deadlock.
  - name: primary-killed-in-transactions
    target: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }
    workload: { append: { steps: 4, reads: 85 } }
    duration: 30s
    stop: after-faults
    faults:
      - kill: { node: n1, at: 2s, until: { trigger: { event: fault-healed, match: promote } }, at-most: 26s }
      - promote: { node: follower, at: 2500ms, for: 2s }

  # With the default isolation, read committed, a transaction can read a row and then write it without
  # seeing a concurrent update.
  - name: canary-transactions
    target: { set: { isolation: read-committed } }
    workload: { append: { steps: 4, reads: 85 } }
    rate: 400
    duration: 4s
    expect: { fail-without-faults: g-single }
    control: { set: { isolation: serializable } }
