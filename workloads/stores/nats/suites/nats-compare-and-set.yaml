# Compare-and-sets in a NATS JetStream bucket, without faults. The suite fails with versions that have the
# bug https://github.com/nats-io/nats-server/issues/4320, such as 2.9.10: two concurrent swaps of the same
# value both succeed. The bug was fixed in 2.9.21, and 2.10.27 passes.
suite: nats-compare-and-set
target: { nats: { reads: leader } }
tests:
  - name: compare-and-sets
    workload: { register: { keys: 2, reads: 20, compare-and-sets: 60 } }
    clients: 9
    rate: 200
    duration: 10s
