# Leader election on ZooKeeper, in which each candidate watches its predecessor. Leadership is a lock,
# and a candidate withdraws after waiting for a second. docs/stores/zookeeper.md explains the results.
suite: zookeeper-election
target:
  name: zookeeper-election
  like: zookeeper
  set:
    reads: { default: sync }
    on-wake:
      default: recheck
      values: [recheck, assume]
      about: whether a candidate whose predecessor is gone lists the candidates again, or assumes that it is the leader
  driver: splitbrain-zookeeper --reads {reads} --election {on-wake}
  can: [lock, fencing-token, local-read]
  conformance:
    # Candidates wait, so it takes longer to get enough operations.
    - { loads: [lock, fencing], duration: 15s }
    # `assume` breaks locks on purpose.
    - { set: { on-wake: assume, reads: plain }, consistency: sequential, loads: [register] }
defaults: { clients: 18, rate: 50, duration: 18s, timeout: 3s }
tests:
  # The candidates wait while ZooKeeper replaces its own leader. Some winners sleep until their session has
  # expired, which wakes the next candidate.
  - name: leader-killed
    workload: { lock: { locks: 4, ttl-ms: 2000, late: 10 } }
    faults: [{ kill: { node: leader, at: 4s, for: 2s } }]

  # A candidate that withdraws wakes the one behind it, while the winner still leads.
  - name: canary-predecessor-withdraws
    target: { set: { on-wake: assume } }
    workload: { lock: { locks: 4, ttl-ms: 2000, late: 30 } }
    expect: { fail-without-faults: two-holders }
    control: { set: { on-wake: recheck } }
