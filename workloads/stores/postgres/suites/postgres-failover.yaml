# Operator mistakes that synchronous replication in PostgreSQL does not protect against. docs/stores/postgres.md
# explains the results.
suite: postgres-failover
target: { postgres: { synchronous: "ANY 1 (n1, n2, n3)" } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  # The old primary restarts unchanged, so there are two primaries, and the old one serves stale reads. The
  # control runs `pg_rewind` first, and restarts it as a standby.
  - name: canary-old-primary-returns
    target: { set: { return: as-is } }
    workload: { register: { keys: 8, reads: 80, compare-and-sets: 0 } }
    faults:
      - kill: { node: n1, at: 1s, until: { other-leader: true, acknowledged: 20 }, at-most: 5s }
      - promote: { node: follower, at: 1500ms, for: 2s }
    expect: { fail: stale-read }
    may-break: [divergence] # The old primary never follows the new one.
    control: { set: { return: rewind } }

  # `synchronous_commit = local` disables the wait for a standby, regardless of `synchronous_standby_names`.
  - name: canary-primary-cut-off
    target: { set: { commit: local } }
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 2s, for: 3s }
      - promote: { node: follower, at: 3s, for: 2s }
      - stop: { node: n1, at: 6s, for: 100ms }
    expect: { fail: lost-write }
    control: { set: { commit: "on" } }
