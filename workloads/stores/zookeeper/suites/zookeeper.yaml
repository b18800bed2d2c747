# ZooKeeper with and without `sync` before reads. Writes are replicated to a majority, but every server
# serves reads locally, so an isolated one returns stale data until it detects the partition.
suite: zookeeper
target: { zookeeper: { reads: sync } }
defaults: { clients: 9, rate: 150, duration: 10s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: { register: { keys: 4 } }
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  - name: leader-cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 5s } }]
    gates: { lost-writes: "= 0" }

  # On a busy machine a server can also lag without any fault.
  - name: canary-follower-cut-off
    target: { set: { reads: plain } }
    # A client that writes to the isolated server blocks and stops reading, so there are many clients and
    # few writes.
    clients: 18
    workload: { register: { keys: 2, reads: 95, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: follower, scope: peers, at: 2s, for: 4s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: sync } }
