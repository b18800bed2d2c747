# Tests from the `cassandra` suite on the built-in profiles that imitate Cassandra. They
# have no lightweight transactions. docs/stores/cassandra.md compares the two.
suite: cassandra
target: { store: { profile: cassandra-quorum } }
defaults: { clients: 30, rate: 30, duration: 14s, timeout: 3s }
tests:
  - name: node-cut-off-at-one
    target: { store: { profile: cassandra-one } }
    consistency: eventual
    conflicts: last-writer-wins
    workload: { register: { keys: 30, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n1, scope: peers, at: 3s, for: 9s } }]

  # Cassandra repairs nothing in a read at ONE. The profile would wait until `w` replicas have the value.
  - name: canary-node-cut-off
    target: { set: { r: 1, read-repair: "off" } }
    consistency: regular
    workload: { register: { keys: 4, reads: 70, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: n1, scope: peers, at: 3s, for: 6s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { r: 2 } }

  # Clients cannot choose timestamps here, so the control reads the newest timestamp before it writes.
  - name: canary-clock-ahead
    consistency: regular
    rate: 20
    duration: 10s
    workload: { register: { keys: 12, compare-and-sets: 0 } }
    faults: [{ clock-jump: { node: n1, by: 1m, at: 2s, for: 5s } }]
    expect: { fail: lost-write }
    control: { set: { read-before-write: "on" } }
