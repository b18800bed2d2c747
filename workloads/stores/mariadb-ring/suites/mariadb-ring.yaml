# Three MariaDB servers in a ring, all of which accept writes.
# docs/stores/mariadb-ring.md explains the results.
suite: mariadb-ring
target: mariadb-ring
defaults: { clients: 6, rate: 60, duration: 5500ms, timeout: 2s }
tests:
  # No two clients write the same row, so nothing conflicts.
  - name: disjoint-rows
    workload: { set: { lists: 0 } }
    consistency: eventual
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, for: 2s }
      - kill: { node: n2, at: 3500ms, for: 500ms }

  # Two servers update the same row. Each then applies the other's update over its own, without an error.
  # IDEMPOTENT keeps replication running where their inserts collide.
  - name: canary-same-rows
    target: { set: { exec-mode: IDEMPOTENT } }
    workload: { register: { keys: 40, compare-and-sets: 0 } }
    consistency: eventual
    faults: &cut-off [{ partition: { isolate: n1, scope: peers, at: 2s, for: 3s } }]
    expect: { fail-without-faults: divergence }
    control: { set: { writers: n1 } }

  # Two servers insert the same key. With the default, STRICT, the duplicate stops replication.
  - name: canary-duplicate-keys
    workload: { register: { keys: 100, compare-and-sets: 0 } }
    consistency: eventual
    faults: *cut-off
    expect: { fail-without-faults: divergence }
    control: { set: { writers: n1 } }

  # Clients insert different rows, but two servers generate the same key for them.
  - name: canary-generated-keys
    target: { set: { primary-key: auto-increment } }
    workload: { set: { lists: 0 } }
    consistency: eventual
    faults: *cut-off
    expect: { fail-without-faults: divergence }
    control: { set: { auto-increment-increment: 3 } }

  # The writes of n1 reach n3 only through n2, although n1 and n3 reach each other.
  # A dead n2 has the same effect, but would itself be stale after its restart, in the control too.
  - name: canary-ring-broken
    target: { set: { writers: n1 } }
    workload: { bounded-reads: { within-ms: 3000 } }
    duration: 7s
    rate: 150
    faults: [{ partition: { links: [n2->n3, n3->n2], at: 1s, for: 5500ms } }]
    expect: { fail: stale-read }
    control: { set: { topology: all-to-all } }
