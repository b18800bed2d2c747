# Locks on etcd, with and without fencing tokens. A lock is a key with a lease, and its token is the revision
# at which the key was created. etcd counts leases in whole seconds, and the shortest is two seconds.
suite: etcd-locks
target:
  name: etcd-locks
  like: etcd
  set:
    options: { default: --pre-vote }
    tokens: { default: checked, values: [checked, ignored], about: whether a resource refuses older fencing tokens }
  driver: splitbrain-etcd --tokens {tokens}
  can: [lock, fencing-token, local-read]
  conformance: [{ loads: [lock, fencing] }, { set: { tokens: ignored }, loads: [fencing] }]
defaults: { clients: 12, rate: 60, duration: 14s, timeout: 1500ms }
tests:
  # Some holders sleep until their lease has expired, and then write anyway. Their tokens are refused.
  - name: leader-cut-off
    workload: { lock: { locks: 6, ttl-ms: 2000 } }
    faults: [{ partition: { isolate: leader, scope: peers, at: 3s, for: 4s } }]
    gates: { lost-writes: "= 0" }

  # Writes carry no token, and no holder sleeps. No lock may have two holders.
  - name: leader-killed-without-tokens
    workload: { lock: { locks: 6, ttl-ms: 2000, fencing: false } }
    faults: [{ kill: { node: leader, at: 3s, for: 2s } }]
    gates: { lost-writes: "= 0" }

  # A resource that ignores tokens lets a late holder overwrite the value of the next one.
  - name: canary-late-holders
    target: { set: { tokens: ignored } }
    workload: { lock: { locks: 6, ttl-ms: 2000, late: 50 } }
    clients: 18
    expect: { fail-without-faults: stale-token }
    control: { set: { tokens: checked } }
