# The tests from the `couchdb` suite on the built-in profile that imitates CouchDB.
# docs/stores/couchdb.md compares the two.
suite: couchdb
target: { store: { profile: couchdb } }
consistency: eventual
defaults: { clients: 6, rate: 15, duration: 8500ms, timeout: 5s }
tests:
  # The profile always returns all siblings. Last writer wins stands for a client that reads only the winner.
  - name: canary-conflicting-updates
    target: { set: { conflicts: last-writer-wins } }
    workload: { siblings: { keys: 8, blind: 0 } }
    conflicts: siblings
    faults: &cut-off [{ partition: { isolate: n1, scope: peers, at: 1s, for: 7s } }]
    expect: { fail-without-faults: lost-write }
    control: { set: { conflicts: siblings } }

  - name: same-winner-everywhere
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    faults: *cut-off

  - name: deletes-against-updates
    workload: { deletes: { keys: 30 } }
    duration: 12s
    faults: [{ partition: { groups: [[n1], [n2], [n3]], scope: peers, at: 1s, for: 7s } }]

  - name: server-killed
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: n2, at: 2s, for: 1s } }]
