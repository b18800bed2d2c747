# The built-in store with shards: one canary for each hazard of routing, moving ranges and committing
# across shards.
#
# Each shard is a group with its own leader, and any node routes. The `reshard` task moves about half of
# the keys to other groups. A canary turns one safeguard off, and its control has the same plan with the
# safeguard on. node/README.md lists the anomalies.
suite: shards
target: { store: { profile: sharded } }
defaults: { clients: 6, rate: 60, duration: 4s, timeout: 2s }
tests:
  # --- all safeguards on ---

  - name: bank-across-shards
    workload: { bank: { accounts: 16, reads: 20 } }
    rate: 20
    duration: 13s
    faults:
      - kill: { node: leader of a0, at: 3s, for: 1s }
      - task: { name: reshard, at: 5500ms, for: 7s }
      - kill: { node: leader of a0, trigger: { event: fault-active, match: task, delay: 100ms }, for: 1s }
      - partition: { isolate: leader of a1, at: 9500ms, for: 2s }

  - name: strictly-serializable
    target: { store: { profile: leased-ranges } }
    workload: { append: { keys: 12, steps: 4 } }
    rate: 30
    duration: 12s
    faults:
      - kill: { node: leader of l0, at: 1500ms, for: 1s }
      - pause: { node: leader of l3, at: 4s, for: 1s }
      - task: { name: reshard, at: 6500ms, for: 5s }
      - kill: { node: leader of l3, at: 6800ms, for: 1s }

  # Each read of the set lists all shards. Snapshots are frequent, so the wiped node gets one per group.
  - name: lists-across-shards
    target:
      store: { profile: raft, set: { shards: 3, partitioning: range, splits: "s/0000000050,s/0000000100", snapshot-entries: 20 } }
    workload: set
    duration: 9s
    faults:
      - wipe: { node: n2, at: 2s, for: 500ms }
      - task: { name: reshard, at: 4s, for: 4s }

  # --- shards fail alone ---

  # g1 is on n1 to n3, and has the registers. g2 is on n4 to n6, and has the set. Without a majority of g1
  # the registers are down, while every node that is up still takes writes to the set.
  - name: one-shard-down
    target: &two-shards
      store: { nodes: 6, profile: sharded, set: { shards: 2, replicas-per-shard: 3, partitioning: range, splits: s } }
    workload: { set: { lists: 0 } }
    alongside: [register]
    clients: 24
    rate: 120
    duration: 9s
    faults:
      - kill: { node: n1, at: 2s, for: 4s }
      - kill: { node: n2, at: 2s, for: 4s }
    gates: { unavailability: "<= 2s" }

  # The tenant has all keys below `s/`, and lists them. Its group is not asked about other keys, so the
  # tenant is served while all nodes of the other group are paused.
  - name: tenant-during-an-outage
    target: *two-shards
    workload: { set: { lists: 200 } }
    alongside: [register]
    clients: 24
    rate: 120
    duration: 9s
    faults:
      - pause: { node: n1, at: 2s, for: 4s }
      - pause: { node: n2, at: 2s, for: 4s }
      - pause: { node: n3, at: 2s, for: 4s }
    gates: { unavailability: "<= 2s" }

  # The registers move from g2 to g1, slowly, because g1 is down at first. The tenant in g3 does not wait.
  - name: tenant-during-a-move
    target:
      store: { nodes: 9, profile: sharded, set: { shards: 3, replicas-per-shard: 3, partitioning: range, splits: "r,s" } }
    workload: { set: { lists: 200 } }
    alongside: [register]
    clients: 36
    rate: 120
    duration: 11s
    faults:
      - kill: { node: n1, at: 2s, for: 4s }
      - kill: { node: n2, at: 2s, for: 4s }
      - task: { name: move-registers, node: n4, at: 2s, for: 8s }
    gates: { unavailability: "<= 2s" }

  # --- routing and moving ---

  # After a move, the other nodes send writes to the old owner until they refresh their maps.
  - name: stale-router
    target: { store: { profile: sharded, set: { ownership-check: router } } }
    workload: &unique-keys { set: { lists: 0 } }
    rate: 100
    duration: 5s
    faults:
      - task: { name: reshard, at: 1s, for: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: sharded, set: { ownership-check: apply } } }

  # The source takes writes while its keys travel. The delay makes that time longer.
  - name: flip-before-freeze
    target: { store: { profile: sharded, set: { move-order: flip-first } } }
    workload: *unique-keys
    clients: 36
    rate: 150
    duration: 7s
    faults:
      - delay: { node: all, by: 30ms, at: 500ms, for: 4500ms }
      - task: { name: reshard, at: 1s, for: 5500ms }
    expect: { fail: lost-write }
    control: { store: { profile: sharded, set: { move-order: freeze-first } } }

  # --- two-phase commit ---

  # Coordinators die between two participants. The second one finds no decision, and aborts.
  - name: decision-in-memory
    target:
      store: { profile: sharded, set: { shards: 2, in-doubt-timeout: 1s, commit-delay: 200ms, commit-decision: memory } }
    workload: { bank: { accounts: 32, reads: 25 } }
    clients: 9
    rate: 30
    duration: 18s
    faults:
      - kill: { node: all, at: 2s, for: 500ms }
      - kill: { node: all, at: 6500ms, for: 500ms }
      - kill: { node: all, at: 11s, for: 500ms }
      - kill: { node: all, at: 15500ms, for: 500ms }
    expect: { fail: wrong-total }
    control:
      store: { profile: sharded, set: { shards: 2, in-doubt-timeout: 1s, commit-delay: 200ms, commit-decision: replicated } }

  # A read sees one shard before a transfer, and another one after it.
  - name: reads-without-locks
    target: { store: { profile: sharded, set: { in-doubt-timeout: never, cross-shard-reads: unlocked } } }
    workload: { bank: { accounts: 16, reads: 50 } }
    rate: 30
    duration: 5s
    expect: { fail-without-faults: wrong-total }
    control: { store: { profile: sharded, set: { in-doubt-timeout: never, cross-shard-reads: locked } } }

  # --- the groups themselves ---

  # A master that is cut off acknowledges writes until it notices that it has lost the majority.
  - name: master-cut-off
    target: { store: { profile: redis-cluster } }
    workload: *unique-keys
    rate: 150
    duration: 5s
    faults:
      - partition: { isolate: leader, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: redis-cluster, set: { replication: quorum } } }
