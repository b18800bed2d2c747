# A NATS JetStream key-value bucket. Writes are replicated with Raft, but the client libraries create
# buckets in which any replica serves reads, even an isolated one.
suite: nats
target: { nats: { reads: leader } }
defaults: { clients: 9, rate: 150, duration: 12s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    duration: 18s        # the others may need nine seconds to serve again
    faults: [{ kill: { node: leader, at: 2s, for: 3s } }]
    gates: { lost-writes: "= 0" }

  # On a busy machine a replica can also lag without any fault.
  - name: canary-follower-cut-off
    target: { set: { reads: any } }
    # A third of each client's requests go to the isolated replica or need it, and time out.
    clients: 18
    timeout: 500ms
    workload: { register: { keys: 4, reads: 85, compare-and-sets: 0 } }
    # A replica begins to serve reads only some seconds after the bucket was created.
    faults: [{ partition: { isolate: follower, scope: peers, at: 4s, for: 5s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { reads: leader } }
