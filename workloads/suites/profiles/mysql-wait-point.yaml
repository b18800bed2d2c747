# The test from the `mysql-wait-point` suite on the built-in profile that imitates it.
suite: mysql-wait-point
tests:
  - name: source-cut-off-and-killed
    target: { store: { nodes: 2, profile: mysql-semi-sync, set: { election: manual, demote: never, fallback: never, wait-point: after-commit } } }
    workload: { register: { keys: 16, reads: 80, compare-and-sets: 0 } }
    clients: 20
    rate: 100
    timeout: 500ms
    duration: 9s
    faults:
      - partition: { isolate: n2, scope: peers, at: 1s, for: 2500ms }
      - kill: { node: n1, at: 2500ms, until: { other-leader: true }, at-most: 6s }
      - promote: { node: n2, at: 3500ms, for: 1s }
    expect: { fail: stale-read }
    control: { store: { nodes: 2, profile: mysql-semi-sync, set: { election: manual, demote: never, fallback: never, wait-point: after-sync } } }
