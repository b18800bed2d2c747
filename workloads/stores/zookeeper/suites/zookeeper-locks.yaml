# Locks on ZooKeeper, with and without fencing tokens. The holder has the lowest ephemeral sequential node,
# and its sequence number is the token. The time to live is the timeout of the node's session.
suite: zookeeper-locks
target:
  name: zookeeper-locks
  like: zookeeper
  set:
    reads: { default: sync }
    tokens: { default: checked, values: [checked, ignored], about: whether a resource refuses older fencing tokens }
  driver: splitbrain-zookeeper --reads {reads} --tokens {tokens}
  conformance: [{ loads: [lock, fencing] }, { set: { tokens: ignored, reads: plain }, loads: [fencing] }]
defaults: { clients: 12, rate: 40, duration: 22s, timeout: 3s }
tests:
  # Some holders sleep until their session has expired, and then write anyway. Their tokens are refused.
  - name: leader-cut-off
    workload: { lock: { locks: 6, ttl-ms: 2000 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 6s, for: 5s } }]
    gates: { lost-writes: "= 0" }

  # Writes carry no token, and no holder sleeps. No lock may have two holders.
  - name: leader-killed-without-tokens
    workload: { lock: { locks: 6, ttl-ms: 2000, fencing: false } }
    faults: [{ kill: { node: leader, at: 6s, for: 2s } }]
    gates: { lost-writes: "= 0" }

  # A resource that ignores tokens lets a late holder overwrite the value of the next one.
  - name: canary-late-holders
    target: { set: { tokens: ignored } }
    workload: { lock: { locks: 12, ttl-ms: 2000, late: 50 } }
    clients: 24
    expect: { fail-without-faults: stale-token }
    control: { set: { tokens: checked } }
