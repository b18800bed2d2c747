# etcd with its default timeouts. An election takes one to two seconds, so the cluster does not
# serve for about that long after it has lost its leader.
#
# `--pre-vote` is the default since etcd 3.5. Without it, a member with a shorter log can start elections
# repeatedly. It wins none, and keeps the others from starting theirs.
suite: etcd
target:
  etcd: { nodes: 3, options: --pre-vote }
defaults: { clients: 9, rate: 300, duration: 9s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: { register: { keys: 8 } }
    faults:
      - kill: { node: leader, at: 2s, for: 2s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  # The leader is cut off from the other nodes until it notices. They elect a new leader. The
  # clients of the old leader still reach it, and must not read old values.
  - name: leader-cut-off
    workload: { register: { keys: 8 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, for: 4s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  # Every file write of the leader fails. It exits, and another node becomes leader.
  - name: leader-may-not-write
    workload: { register: { keys: 8 } }
    # Restarting the old leader takes seconds on a busy disk, and the load must continue after that.
    duration: 13s
    faults:
      - disk-full: { node: leader, refuses: writes, at: 2s, for: 2s }
    gates: { recovery: "<= 6s", lost-writes: "= 0" }

  # A snapshot is a copy of one member. This one is cut off, so it lacks what was acknowledged since then.
  # The control waits until the member has caught up.
  - name: canary-snapshot-while-cut-off
    target: { set: { snapshot: as-is } }
    workload: { set: { lists: 0 } }
    # The backup waits until the other members acknowledge writes. The partition is long enough for an
    # election, and for a busy machine to copy the snapshot.
    backup: 3s
    duration: 12s
    faults:
      - partition: { isolate: n1, scope: peers, at: 1s, for: 9s }
    expect: { fail-without-faults: stale-read }
    control: { set: { snapshot: caught-up } }

  # First-in-first-out queues, built from transactions.
  - name: queue-leader-killed
    workload: queue
    faults:
      - kill: { node: leader, at: 2s, for: 2s }
    gates: { recovery: "<= 6s" }
