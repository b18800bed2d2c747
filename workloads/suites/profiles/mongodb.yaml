# The tests from the `mongodb` suite on the built-in profile that imitates it. The store's page
# compares the two.
suite: mongodb
target: { store: { profile: mongodb-majority } }
defaults: { clients: 12, rate: 200, duration: 7s, timeout: 1s }
tests:
  - name: primary-killed
    workload: { set: { lists: 0 } }
    faults: [{ kill: { node: leader, at: 1500ms, for: 3s } }]

  - name: primary-paused
    workload: { set: { lists: 0 } }
    faults: [{ pause: { node: leader, at: 1500ms, for: 3s } }]

  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    faults: [{ partition: { isolate: leader, at: 1500ms, for: 3s } }]

  - name: power-lost
    workload: { set: { lists: 0 } }
    faults: [{ power-failure: { node: all, at: 2s, for: 500ms } }]

  # With this election timeout, the old leader stays for as long as MongoDB's.
  - name: canary-two-primaries-read
    target: { set: { election-timeout: 5s } }
    workload: { register: { keys: 8, reads: 75, compare-and-sets: 0 } }
    clients: 24
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1500ms, for: 6s }
      - promote: { node: follower, at: 2s, for: 2s }
    expect: { fail: stale-read }
    control: { set: { reads: read-index } }

  - name: canary-two-primaries-write
    target: { set: { election-timeout: 5s, replication: async } }
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: leader, at: 1500ms, for: 4s }
      - promote: { node: follower, at: 2s, for: 2s }
    expect: { fail: lost-write }
    control: { set: { replication: quorum } }
