# A cascade of PostgreSQL standbys: n2 streams from the primary, and n3 from n2. docs/stores/postgres.md explains the
# results.
suite: postgres-cascade
target: { postgres: { topology: cascade } }
defaults: { clients: 9, rate: 200, duration: 10s, timeout: 1s }
tests:
  # While the relay is down, n3 gets nothing and keeps answering reads. In the control it streams from the
  # primary. Clients stay away from the relay until it has caught up, or it would answer with old data too.
  - name: canary-relay-killed
    workload: { bounded-reads: { within-ms: 1500 } }
    duration: 20s
    stop: after-faults
    faults:
      - partition:
          isolate: n2
          scope: clients
          at: 1s
          until: { trigger: { event: fault-healed, match: kill, delay: 2s } }
          at-most: 18s
      - kill: { node: n2, at: 1500ms, for: 3s }
    expect: { fail: stale-read }
    control: { set: { topology: star } }

  # Only the relay can confirm commits. The operator promotes the most advanced standby, and nothing is lost.
  - name: primary-killed
    target: { set: { synchronous: "ANY 1 (n1, n2, n3)" } }
    workload: { set: { lists: 0 } }
    duration: 30s
    stop: after-faults
    faults:
      - kill: { node: n1, at: 2s, until: { trigger: { event: fault-healed, match: promote } }, at-most: 26s }
      - promote: { node: follower, at: 2500ms, for: 2s }
    gates: { lost-writes: "= 0" }
