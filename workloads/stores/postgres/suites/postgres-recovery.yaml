# PostgreSQL point-in-time recovery from a base backup and archived WAL. The base backup is taken
# before the load, and the target is a moment during it. docs/stores/postgres.md explains the results.
suite: postgres-recovery
target: { postgres: { nodes: 1 } }
defaults: { clients: 4, rate: 100, duration: 4s, timeout: 1s }
tests:
  # The target is given in UTC without saying so, and the server reads it as its local time.
  - name: canary-time-zone
    target: { set: { recovery: to-time-without-zone } }
    workload: { set: { lists: 0 } }
    backup: 2s
    expect: { fail-without-faults: stale-read }
    control: { set: { recovery: to-time } }

  # The archive lacks the segment that the server is still writing.
  - name: canary-unfinished-segment
    target: { set: { recovery: to-end-of-archive } }
    workload: { set: { lists: 0 } }
    backup: 2s
    expect: { fail-without-faults: stale-read }
    control: { set: { recovery: to-time } }
