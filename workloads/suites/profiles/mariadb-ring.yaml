# The tests from the `mariadb-ring` suite on the built-in profile that imitates circular replication.
# It has no bounded reads. docs/stores/mariadb-ring.md compares the two.
suite: mariadb-ring
target: { store: { profile: mysql-circular } }
consistency: eventual
defaults: { clients: 6, rate: 60, duration: 5500ms, timeout: 2s }
tests:
  - name: disjoint-rows
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, for: 2s }
      - kill: { node: n2, at: 3500ms, for: 500ms }

  - name: canary-same-rows
    workload: { register: { keys: 40, compare-and-sets: 0 } }
    faults: &cut-off [{ partition: { isolate: n1, scope: peers, at: 2s, for: 3s } }]
    expect: { fail-without-faults: divergence }
    control: { set: { conflicts: last-writer-wins } }

  - name: canary-duplicate-keys
    workload: { register: { keys: 100, compare-and-sets: 0 } }
    faults: *cut-off
    expect: { fail-without-faults: divergence }
    control: { set: { conflicts: last-writer-wins } }
