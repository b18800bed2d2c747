# The tests from the `mariadb` suite on the built-in profiles that imitate it. Here no operator promotes a replica.
suite: mariadb
target: { store: { profile: mysql-async } }
defaults: { clients: 9, rate: 200, duration: 8s, timeout: 1s }
tests:
  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, for: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: mysql-semi-sync } }

  - name: semi-sync-timeout
    target: { store: { profile: mysql-semi-sync, set: { fallback: after 500ms } } }
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, for: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: mysql-semi-sync } }
