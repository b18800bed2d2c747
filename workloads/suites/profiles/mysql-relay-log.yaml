# The test from the `mysql-relay-log` suite on the built-in profile that imitates it.
suite: mysql-relay-log
tests:
  - name: replica-loses-power
    target: { store: { nodes: 2, profile: mysql-semi-sync, set: { election: manual, demote: never, fallback: never, apply-delay: 2s } } }
    workload: { set: { lists: 0 } }
    clients: 4
    rate: 60
    duration: 9s
    faults:
      - power-failure: { node: n2, at: 3s, for: 1s }
      - kill: { node: n1, at: 3500ms, until: { other-leader: true }, at-most: 5s }
      - promote: { node: n2, at: 6s, for: 1s }
    expect: { fail: lost-write }
    control: { store: { nodes: 2, profile: mysql-semi-sync, set: { election: manual, demote: never, fallback: never, apply-delay: 2s, level: durable } } }
