# The tests from the `mysql` suite on the built-in profiles that imitate it. The store's page compares
# both. The profiles include a failover tool, so no operator promotes a replica or restarts the old source.
suite: mysql
target: { store: { profile: mysql-async } }
defaults: { clients: 9, rate: 100, duration: 5s, timeout: 1s }
tests:
  # As in the original, no replica is promoted in the first three runs.
  - name: source-killed
    target: &no-failover { store: { profile: mysql-async, set: { election: manual } } }
    workload: set
    faults: [{ kill: { node: leader, at: 2s, for: 100ms } }]

  - name: source-paused
    target: *no-failover
    workload: set
    faults: [{ pause: { node: leader, at: 1s, for: 2s } }]

  - name: power-failure
    target: *no-failover
    workload: set
    faults: [{ power-failure: { node: all, at: 3500ms, for: 500ms } }]

  - name: source-cut-off
    workload: { set: { lists: 0 } }
    duration: 8s
    faults: &failover
      - partition: { isolate: leader, scope: peers, at: 1s, for: 3s }
    expect: { fail: lost-write }
    control: &semi-sync { store: { profile: mysql-semi-sync } }

  - name: semi-sync-timeout
    target: { store: { profile: mysql-semi-sync, set: { fallback: after 500ms } } }
    workload: { set: { lists: 0 } }
    duration: 8s
    faults: *failover
    expect: { fail: lost-write }
    control: *semi-sync
