# ZooKeeper. Writes are replicated to a majority. But every server answers reads itself, so one that is
# cut off answers them with old data, until it notices. The control sends `sync` before each read.
suite: zookeeper
target: { zookeeper: { reads: sync } }
defaults: { clients: 9, rate: 150, duration: 10s, timeout: 1500ms }
runs:
  - name: leader-killed
    workload: { register: { keys: 4 } }
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  - name: leader-cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 5s } }]
    gates: { lost-writes: "= 0" }

  # A server can also be late without any fault, if the machine is busy.
  - name: canary-follower-cut-off
    target: { set: { reads: plain } }
    # Whoever writes to the server that is cut off waits in vain and reads no more. So there are many
    # clients and few writes.
    clients: 18
    workload: { register: { keys: 2, reads: 95, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: follower, scope: peers, at: 2s, for: 4s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: sync } }
