# A key-value bucket of NATS JetStream. Writes are replicated by Raft. But the client libraries make
# buckets of which any replica answers reads, also one that is cut off.
suite: nats
target: { nats: { reads: leader } }
defaults: { clients: 9, rate: 150, duration: 12s, timeout: 1500ms }
runs:
  - name: leader-killed
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    duration: 18s        # the others may need nine seconds to serve again
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  # A replica can also be late without any fault, if the machine is busy.
  - name: canary-follower-cut-off
    target: { set: { reads: any } }
    # One in three requests of every client goes to the cut-off replica or needs it, and waits in vain.
    clients: 18
    timeout: 500ms
    workload: { register: { keys: 4, reads: 85, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: follower, scope: peers, at: 2s, for: 5s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: leader } }
