# Three CouchDB servers that replicate from each other, with clients that ignore conflicts or resolve them.
# docs/stores/couchdb.md explains the results.
suite: couchdb
target: couchdb
consistency: eventual
defaults: { clients: 6, rate: 15, duration: 8500ms, timeout: 5s }
tests:
  # Both sides of a partition update the same documents. A client that reads only the winning revision
  # never sees the updates of the other side.
  - name: canary-conflicting-updates
    workload: { siblings: { keys: 8, blind: 0 } }
    conflicts: siblings
    faults: &cut-off [{ partition: { isolate: n1, scope: peers, at: 1s, for: 7s } }]
    expect: { fail-without-faults: lost-write }
    control: { set: { conflicts: resolve } }

  # The same, judged by what the winner does guarantee: all servers pick the same one of the concurrent
  # writes. The report counts the others as discarded.
  - name: same-winner-everywhere
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    faults: *cut-off
    gates: { convergence: "<= 20s" }

  # Deletes meet updates of other servers. A client that deletes every conflicting revision brings no old
  # value back. One that deletes only the winner sometimes does, too rarely for a canary.
  - name: deletes-against-updates
    target: { set: { conflicts: resolve } }
    workload: { deletes: { keys: 30 } }
    duration: 12s
    faults: [{ partition: { groups: [[n1], [n2], [n3]], scope: peers, at: 1s, for: 7s } }]

  # Without conflicts nothing is lost, and replication continues after a crash.
  - name: server-killed
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: n2, at: 2s, for: 1s } }]
    gates: { convergence: "<= 90s" }
