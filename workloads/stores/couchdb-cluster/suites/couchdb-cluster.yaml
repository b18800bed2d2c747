# A three-node CouchDB cluster, and what its 201 and 202 responses guarantee.
# docs/stores/couchdb-cluster.md explains the results.
suite: couchdb-cluster
target: couchdb-cluster
defaults: { clients: 12, rate: 20, duration: 13s, timeout: 2s }
tests:
  # A node that is cut off answers 202. It passes these writes on after the heal, even after a crash.
  - name: node-cut-off-and-killed
    workload: { set: { lists: 0 } }
    consistency: eventual
    faults:
      - partition: &cut-off { isolate: n1, scope: peers, at: 3s, for: 9s }
      - kill: { node: n1, at: 12s, for: 500ms }

  # If it loses its disk first, they are gone. Writes with the answer 201 are not.
  - name: canary-node-cut-off-and-wiped
    workload: { set: { lists: 0 } }
    consistency: eventual
    faults:
      - partition: *cut-off
      - wipe: { node: n1, at: 12s, for: 500ms }
    expect: { fail: lost-write }
    control: { set: { accepted: unknown } }

  # A node that is cut off answers reads with 200, although it has not reached the read quorum.
  - name: canary-quorum-reads
    target: { set: { accepted: unknown } }
    workload: { register: { keys: 4, reads: 60, compare-and-sets: 0 } }
    faults: [{ partition: *cut-off }]
    expect: { fail-without-faults: stale-read }
    control: { set: { copies: 1 } }

  # Only 201 counts. An update that got 202 at the isolated node can still win the conflict with it.
  # There are many keys, because it wins only where the other nodes made no more updates.
  - name: canary-conflicting-updates
    target: { set: { accepted: unknown } }
    workload: { siblings: { keys: 80, blind: 0 } }
    consistency: eventual
    conflicts: siblings
    duration: 20s
    faults: [{ partition: { isolate: n1, scope: peers, at: 3s, for: 16s } }]
    expect: { fail-without-faults: lost-write }
    control: { set: { conflicts: resolve } }
