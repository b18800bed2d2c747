# A MongoDB replica set with its default settings under kill, pause, partition and power failure, and with two
# primaries. A failover takes 10 to 20 s with the default timeouts. docs/stores/mongodb.md explains the results.
suite: mongodb
target: mongodb
defaults: { clients: 12, rate: 40, duration: 27s, timeout: 2s }
tests:
  - name: primary-killed
    workload: { set: { lists: 0 } }
    duration: 40s
    stop: after-faults
    faults:
      - kill: { node: leader, at: 1500ms, until: { other-leader: true, acknowledged: 10 }, at-most: 36s }

  - name: primary-paused
    workload: { set: { lists: 0 } }
    stop: after-faults
    faults:
      - pause: { node: leader, at: 1500ms, until: { other-leader: true, acknowledged: 10 }, at-most: 24s }

  # The primary is cut off from the other members, but not from its clients.
  - name: primary-cut-off
    workload: { set: { lists: 0 } }
    stop: after-faults
    faults:
      - partition: { isolate: leader, at: 1500ms, until: { other-leader: true, acknowledged: 10 }, at-most: 24s }

  # After the restart, the members wait for the election timeout again. The load continues for longer than
  # that, and has more clients at the primary, so that most operations succeed.
  - name: power-lost
    workload: { set: { lists: 0 } }
    clients: 24
    duration: 31s
    faults: [{ power-failure: { node: all, at: 2s, for: 500ms } }]

  # An isolated primary steps down after the election timeout. Here a secondary is told to take over earlier,
  # so that there are two primaries. The resets make the secondaries give up their connections to the old one,
  # for which they would otherwise wait. The old primary answers reads with old values.
  - name: canary-two-primaries-read
    workload: { register: { keys: 8, reads: 75, compare-and-sets: 0 } }
    clients: 24
    rate: 80
    duration: 9s
    faults:
      - partition: { isolate: n1, action: reject, at: 1500ms, for: 6s }
      - reset: { node: n2, at: 1700ms, for: 700ms }
      - reset: { node: n3, at: 1700ms, for: 700ms }
      - promote: { node: follower, at: 2500ms, for: 2s }
    expect: { fail: stale-read }
    control: { set: { read-concern: linearizable } }

  # With `w: 1` the old primary also acknowledges writes, and rolls them back after the heal.
  - name: canary-two-primaries-write
    target: { set: { write-concern: 1 } }
    workload: { set: { lists: 0 } }
    duration: 7s
    faults:
      - partition: { isolate: n1, action: reject, at: 1500ms, for: 4s }
      - reset: { node: n2, at: 1700ms, for: 700ms }
      - reset: { node: n3, at: 1700ms, for: 700ms }
      - promote: { node: follower, at: 2500ms, for: 2s }
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
