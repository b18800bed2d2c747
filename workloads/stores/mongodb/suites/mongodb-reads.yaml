# What MongoDB's read concerns, read preferences and causally consistent sessions protect against.
suite: mongodb-reads
target: { mongodb: { read-concern: majority } }
defaults: { clients: 12, rate: 60, duration: 7s, timeout: 2s }
tests:
  # With the default read concern, an isolated primary shows writes that it will roll back. Their clients got
  # no acknowledgment. There are many keys, so that the new primary does not overwrite them at once.
  - name: canary-reads-rolled-back
    target: { set: { read-concern: local } }
    workload: { register: { keys: 16, reads: 85, compare-and-sets: 0 } }
    clients: 24
    duration: 29s
    faults:
      - partition: { isolate: leader, at: 2s, until: { other-leader: true, acknowledged: 3 }, at-most: 25s }
    expect: { fail: stale-read }
    control: { set: { read-concern: majority } }

  # A secondary is always a little behind, and further when it is cut off.
  - name: canary-reads-at-secondaries
    target: { set: { read-preference: nearest } }
    workload: { register: { keys: 4, reads: 60, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: follower, at: 2s, for: 3s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { read-preference: primary } }

  # Clients write at the primary and read at their own node. In a causally consistent session, a read waits
  # until that node has what the client has seen.
  - name: canary-sessions
    target: { set: { read-preference: nearest } }
    workload: { sessions: { consistency: session } }
    faults: [{ partition: { isolate: follower, at: 2s, for: 3s } }]
    expect: { fail-without-faults: read-your-writes }
    control: { set: { causal: true } }
