# An isolated NATS server rejoins a cluster that has a leader. Version 2.9.10 fails: after its unsuccessful
# elections the server has the highest term, so the leader steps down, and no write succeeds until the next
# election, 4 to 9 s later. Version 2.10.27 can also stop writes for more than 3 s in this test.
suite: nats-rejoin
target: { nats: { reads: leader } }
tests:
  - name: follower-returns
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    clients: 9
    rate: 150
    duration: 22s
    # A server starts an election after 4 to 9 s without a leader.
    faults: [{ partition: { isolate: follower, scope: peers, at: 3s, for: 10s } }]
    gates: { lost-writes: "= 0", unavailability: "<= 3s" }
