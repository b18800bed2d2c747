# The built-in store with many leaders: one canary for each hazard of that model.
#
# Every node accepts writes and passes them on later. A canary turns one safeguard off, and its control
# has the same plan with the safeguard on. The partitions last until the load ends, because later
# writes would overwrite the conflicts. node/README.md lists the anomalies.
suite: multi-leader
target: { store: { profile: multi-leader } }
defaults: { clients: 6, rate: 100, duration: 4s, timeout: 1s }
tests:
  # --- all safeguards on ---

  - name: all-to-all
    consistency: eventual
    workload: { register: { keys: 30, compare-and-sets: 0 } }
    duration: 7s
    faults: &kill-pause-partition
      - kill: { node: n2, at: 1s, for: 1s }
      - pause: { node: n3, at: 3s, for: 1s }
      - partition: { isolate: n1, at: 5s, for: 2s }
    gates: { convergence: "<= 10s" }

  - name: star
    target: { store: { nodes: 4, profile: multi-leader, set: { feeds: star } } }
    consistency: eventual
    workload: { set: { lists: 0 } }
    duration: 7s
    faults: *kill-pause-partition
    gates: { convergence: "<= 10s" }

  - name: circular
    target: { store: { nodes: 4, profile: multi-leader, set: { feeds: ring } } }
    consistency: eventual
    workload: deletes
    duration: 7s
    faults: *kill-pause-partition
    gates: { convergence: "<= 10s" }

  # --- what the model gives up ---

  # No setting makes many leaders linearizable: a node that is cut off keeps answering.
  - name: reads-while-cut-off
    workload: { register: { keys: 4, compare-and-sets: 0 } }
    faults: &cut-off
      - partition: { isolate: n1, at: 1s, for: 3s }
    expect: { fail-without-faults: stale-read }
    control: { store: { profile: raft } }

  # A write is acknowledged when one disk has it. A quorum survives the loss of that disk.
  - name: only-copy-wiped
    target: { store: { profile: multi-leader, set: { feed-interval: 3s } } }
    consistency: eventual
    workload: { set: { lists: 0 } }
    faults:
      - wipe: { node: n1, at: 2s, for: 500ms }
    expect: { fail: lost-write }
    control: { store: { profile: leaderless, set: { feed-interval: 3s } } }

  # --- conflicts ---

  # Two leaders write the same key. Each then applies the other's write last, so they swap values.
  - name: write-write-conflict
    target: { store: { profile: multi-leader, set: { conflicts: arrival } } }
    consistency: eventual
    workload: { register: { keys: 30, compare-and-sets: 0 } }
    faults: *cut-off
    expect: { fail-without-faults: divergence }
    control: { store: { profile: multi-leader, set: { conflicts: last-writer-wins } } }

  # The clock of n1 is ahead, so its writes win against later writes that had seen them.
  - name: clock-ahead
    target: { store: { profile: multi-leader, set: { timestamps: wall } } }
    consistency: eventual
    workload: { register: { keys: 30, compare-and-sets: 0 } }
    faults:
      - clock-jump: { node: n1, by: 1m, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: multi-leader, set: { timestamps: hybrid } } }

  # The application merges concurrent values. Last writer wins leaves it only one of them.
  - name: concurrent-values
    target: { store: { profile: multi-leader, set: { conflicts: last-writer-wins } } }
    consistency: eventual
    conflicts: siblings
    workload: siblings
    faults: *cut-off
    expect: { fail-without-faults: lost-write }
    control: { store: { profile: multi-leader, set: { conflicts: siblings } } }

  # One leader removes an element while another adds it again. In an add-wins set it stays. With last
  # writer wins, the remove of n1 wins, because its clock is ahead.
  - name: delete-update-conflict
    target: { store: { profile: multi-leader, set: { conflicts: last-writer-wins } } }
    consistency: eventual
    conflicts: siblings
    workload: { set: { removes: 90 } }
    clients: 24
    rate: 200
    duration: 7s
    faults:
      - partition: { isolate: n1, at: 3s, for: 4s }
      - clock-jump: { node: n1, by: 1m, at: 3s, for: 4s }
    expect: { fail: lost-write }
    control: { store: { profile: multi-leader, set: { conflicts: siblings } } }

  # A counter that is stored as one number loses the additions of all leaders but one.
  - name: counter-in-a-register
    target: { store: { profile: multi-leader, set: { counters: register } } }
    consistency: eventual
    workload: { counter: { sums: false } }
    faults: *cut-off
    expect: { fail-without-faults: lost-write }
    control: { store: { profile: multi-leader, set: { counters: crdt } } }

  # Two leaders generate the same key, unless each has its own offset.
  - name: generated-keys
    target: { store: { profile: multi-leader, set: { auto-increment-offset: off } } }
    workload: unique-ids
    faults: *cut-off
    expect: { fail-without-faults: duplicate }
    may-break: [lost-write] # Two increments that return the same ID count once.
    control: { store: { profile: multi-leader, set: { auto-increment-offset: on } } }

  # --- topologies ---

  # One broken link stops a star or a ring. All-to-all replication goes around it.
  - name: star-with-a-broken-link
    target: { store: { profile: multi-leader, set: { feeds: star } } }
    consistency: bounded-staleness=2s
    workload: { register: { keys: 60, reads: 70, compare-and-sets: 0 } }
    duration: 7s
    faults: &broken-link
      - partition: { links: [n1->n2, n2->n1], at: 1s, for: 5s }
    expect: { fail: stale-read }
    control: { store: { profile: multi-leader, set: { feeds: all } } }

  - name: ring-with-a-broken-link
    target: { store: { profile: multi-leader, set: { feeds: ring } } }
    consistency: bounded-staleness=2s
    workload: { register: { keys: 60, reads: 70, compare-and-sets: 0 } }
    duration: 7s
    faults: *broken-link
    expect: { fail: stale-read }
    control: { store: { profile: multi-leader, set: { feeds: all } } }
