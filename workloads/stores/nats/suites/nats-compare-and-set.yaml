# Compare-and-sets in a bucket of NATS JetStream, without any fault. This suite fails with versions that
# have the bug https://github.com/nats-io/nats-server/issues/4320, such as 2.9.10: of two clients that
# replace the same value at the same time, both are told that they did. It was fixed in 2.9.21; with
# 2.10.27 the suite passes.
suite: nats-compare-and-set
target: { nats: { reads: leader } }
runs:
  - name: compare-and-sets
    workload: { register: { keys: 2, reads: 20, compare-and-sets: 60 } }
    clients: 9
    rate: 200
    duration: 10s
