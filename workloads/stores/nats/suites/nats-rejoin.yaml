# A server that was cut off comes back to a bucket of NATS JetStream, and the others have a leader. This suite
# fails with version 2.9.10: the server has called elections in vain, so its term is the highest, and the leader
# steps down. Nobody takes writes until the next election, 4 to 9 s later. With 2.10.27 the suite passes.
suite: nats-rejoin
target: { nats: { reads: leader } }
runs:
  - name: follower-returns
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    clients: 9
    rate: 150
    duration: 22s
    # A server calls an election when it has heard of no leader for 4 to 9 s.
    faults: [{ partition: { isolate: follower, scope: peers, at: 3s, for: 10s } }]
    gates: { lost-writes: "= 0", restored: ">= 30% within 3s" }
