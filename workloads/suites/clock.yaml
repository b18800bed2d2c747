# Clocks that run at the wrong speed. A lease is safe while its margin covers the drift. The
# canaries show that it is not safe beyond that. faults/clock-*.yaml has clock faults that must do
# no harm.
suite: clock
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 450, duration: 7s, timeout: 1s }
tests:
  # The leader's clock is 10 % too slow, so its lease of 500 ms lasts 556 ms. Its followers have guaranteed
  # not to vote for another node for 600 ms. The margin covers the drift.
  - name: drift-within-the-margin-of-a-lease
    target: { store: { profile: raft, set: { election-timeout: 600ms, reads: lease, lease-margin: 100ms } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    timeout: 200ms
    faults:
      - clock-drift: { node: leader, rate: 90%, at: 1s, for: 4500ms }
      - partition: { isolate: leader, at: 2s, for: 3s }
    gates: { lost-writes: "= 0" }

  # At 20 % of the right speed the same lease lasts 2.5 s. The followers elect another leader long
  # before, and clients of the old leader read old values.
  - name: canary-drift-beyond-the-margin-of-a-lease
    target: { store: { profile: raft, set: { election-timeout: 600ms, lease-margin: 100ms, reads: lease } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    timeout: 200ms
    faults:
      - clock-drift: { node: leader, rate: 20%, at: 1s, for: 4500ms }
      - partition: { isolate: leader, at: 2s, for: 3s }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { election-timeout: 600ms, lease-margin: 100ms, reads: read-index } } }

  # The holder of the lock counts the time to live with its own clock. At 5 % of the right speed it
  # renews the lock too late and does not notice. It is also cut off from the other nodes, so they
  # suspect it, and the lock service gives the lock to one of them. The old leader answers reads
  # without asking a majority, and returns old values.
  - name: canary-lock-held-by-a-slow-clock
    target: { store: { profile: raft, set: { election: lease, lock-ttl: 1s, lock-margin: 200ms, reads: leader } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    timeout: 200ms
    faults:
      - clock-drift: { node: leader, rate: 5%, at: 1s, for: 5s }
      - partition: { isolate: leader, at: 1500ms, for: 4s }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { election: lease, lock-ttl: 1s, lock-margin: 200ms, reads: read-index } } }
