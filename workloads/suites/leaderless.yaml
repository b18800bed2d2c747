# The built-in store without a leader: one canary for each hazard of that model.
#
# Any node coordinates a request. Each key has `n` replicas, of which a read asks `r` and a write `w`
# (3, 2 and 2 by default). A canary turns one safeguard off, and its control has the same plan with
# the safeguard on. node/README.md lists the anomalies.
suite: leaderless
target: { store: { profile: leaderless } }
consistency: regular
defaults: { clients: 6, rate: 100, duration: 4s, timeout: 1s }
tests:
  # --- all safeguards on ---

  - name: quorums-are-regular
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    duration: 7s
    faults: &kill-pause-partition
      - kill: { node: n2, at: 1s, for: 1s }
      - pause: { node: n3, at: 3s, for: 1s }
      - partition: { isolate: n1, at: 5s, for: 2s }
    gates: { convergence: "<= 10s" }

  # Both phases of ABD (Attiya, Bar-Noy and Dolev, 1995).
  - name: abd-is-linearizable
    target: { store: { profile: leaderless, set: { read-repair: blocking, read-before-write: on } } }
    consistency: linearizable
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    duration: 7s
    faults: *kill-pause-partition
    gates: { convergence: "<= 10s" }

  - name: siblings-and-sloppy-quorums
    target: { store: { nodes: 5, profile: sloppy-siblings } }
    consistency: eventual
    conflicts: siblings
    workload: siblings
    clients: 10
    duration: 7s
    faults: *kill-pause-partition
    gates: { convergence: "<= 10s" }

  # --- quorums ---

  # With r + w = n, a read can miss both replicas that have a write.
  - name: quorums-without-overlap
    target: { store: { profile: leaderless, set: { r: 1 } } }
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults:
      - partition: { isolate: n1, at: 1s, for: 2s }
    expect: { fail-without-faults: stale-read }
    control: { store: { profile: leaderless, set: { r: 2 } } }

  # The writes of n1 reach only n2, whose answers are slow. So a read at n2 returns such a write, and a
  # later read elsewhere does not, unless the first read has written its value back.
  - name: quorums-are-not-linearizable
    target: &three-of-five
      store: { nodes: 5, profile: leaderless, set: { n: 5, r: 3, w: 3, failure-timeout: 5s, read-repair: off } }
    consistency: linearizable
    workload: &mostly-reads { register: { keys: 6, reads: 80, compare-and-sets: 0 } }
    clients: 100
    duration: 7s
    faults: &partial-writes
      - partition: { links: [n1->n3, n1->n4, n1->n5], at: 1s, for: 5s }
      - delay: { node: n2, by: 50ms, direction: outbound, at: 1s, for: 5s }
    expect: { fail-without-faults: stale-read }
    control:
      store: { nodes: 5, profile: leaderless, set: { n: 5, r: 3, w: 3, failure-timeout: 5s, read-repair: blocking } }

  # The same store is regular under the same faults, because those writes were never acknowledged.
  - name: partial-writes-are-regular
    target: *three-of-five
    workload: *mostly-reads
    clients: 100
    duration: 7s
    faults: *partial-writes

  # Each side of a partition finds w nodes, and not the same ones.
  - name: sloppy-quorums
    target: { store: { nodes: 5, profile: leaderless, set: { sloppy-quorum: on } } }
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    clients: 10
    duration: 5s
    faults:
      - partition: { halves: [n1, n2], at: 1s, for: 3s }
    expect: { fail: stale-read }
    control: { store: { nodes: 5, profile: leaderless, set: { sloppy-quorum: off } } }

  # The clock of n1 is ahead. A later write has a smaller timestamp, unless it first asks a quorum.
  - name: clock-ahead
    target: { store: { profile: leaderless, set: { timestamps: wall, read-before-write: off } } }
    workload: { register: { keys: 8, compare-and-sets: 0 } }
    faults:
      - clock-jump: { node: n1, by: 1m, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: leaderless, set: { timestamps: wall, read-before-write: on } } }

  # With w = 1, n1 acknowledges writes while the others are down, and then loses its disk.
  - name: only-copy-wiped
    target: { store: { profile: leaderless, set: { w: 1 } } }
    consistency: eventual
    workload: { set: { lists: 0 } }
    duration: 6s
    faults:
      - kill: { node: n2, at: 1s, for: 3s }
      - kill: { node: n3, at: 1s, for: 3s }
      - wipe: { node: n1, at: 2500ms, for: 500ms }
    expect: { fail: lost-write }
    control: { store: { profile: leaderless, set: { w: 2 } } }

  # --- repair ---

  # A node that was down has missed writes. Each of the next three controls has one way to repair it.
  - name: without-hinted-handoff
    target: { store: { profile: leaderless, set: { anti-entropy: off, read-repair: off, hinted-handoff: off } } }
    consistency: eventual
    workload: { register: { keys: 100, compare-and-sets: 0 } }
    faults: &down-until-the-end
      - kill: { node: n3, at: 1s, for: 3s }
    expect: { fail: divergence }
    control: { store: { profile: leaderless, set: { anti-entropy: off, read-repair: off, hinted-handoff: on } } }

  # Hints cover only the writes that a node has missed, not those that it has lost.
  - name: without-anti-entropy
    target: { store: { profile: leaderless, set: { read-repair: off, anti-entropy: off } } }
    consistency: eventual
    workload: { set: { lists: 0 } }
    faults:
      - wipe: { node: n3, at: 2s, for: 500ms }
    expect: { fail: divergence }
    control: { store: { profile: leaderless, set: { read-repair: off, anti-entropy: on } } }

  # The others drop their tombstones while n3 is down, and then learn the deleted values from it.
  - name: tombstones-dropped-early
    target: { store: { profile: leaderless, set: { tombstone-grace: 500ms } } }
    consistency: eventual
    workload: { deletes: { keys: 200 } }
    duration: 6s
    faults:
      - kill: { node: n3, at: 2s, for: 4s }
    expect: { fail: resurrected }
    may-break: [lost-write] # The resurrected value also outlives the writes before the delete.
    control: { store: { profile: leaderless, set: { tombstone-grace: forever } } }
