# Disk failures on the built-in store. With all safeguards on, no acknowledged write may be
# lost. Most canaries acknowledge writes that are not on disk, and must lose them when the power
# fails. faults/disk-*.yaml has each fault alone.
suite: disk
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 300, duration: 6s, timeout: 1s }
tests:
  # The leader's disk fails in every possible way, one after the other.
  - name: one-after-the-other
    workload: set
    duration: 14s
    faults:
      - disk-slow: { node: all, by: 10ms, at: 1s, for: 1s }
      - disk-error: { node: leader, on: syncs, at: 3s, for: 1s }
      - disk-full: { node: leader, refuses: writes, at: 6s, for: 1s }
      - disk-torn: { node: leader, at: 9s, for: 300ms }
      - disk-flip: { node: follower, at: 11500ms, for: 1500ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }

  # Nodes lose power while they save snapshots, so new and renamed files are lost too.
  - name: power-lost-while-saving
    target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 20 } } }
    workload: { register: { keys: 8 } }
    duration: 7s
    faults:
      - disk-torn: { node: majority, at: 1500ms, for: 300ms }
      - power-failure: { node: all, at: 4s, for: 300ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }

  # Syncs fail on all nodes, and the nodes restart. Then the power fails. After a failed sync the
  # data is still in memory but not on disk, so a careless node would use it after its restart and
  # then lose it.
  - name: syncs-fail-and-then-the-power
    workload: set
    duration: 8s
    faults:
      - disk-error: { node: all, on: syncs, at: 1s, for: 1500ms }
      - power-failure: { node: all, at: 5s, for: 300ms }
    gates: { recovery: "<= 5s", lost-writes: "= 0" }

  # Files of followers are damaged in every possible way. A node rejects them, or fetches the missing data
  # from the others.
  - name: damaged-files
    workload: set
    duration: 12s
    faults:
      - disk-flip: { node: follower, files: log, at: 1s, for: 1s }
      - disk-truncate: { node: follower, files: log, at: 4s, for: 1s }
      - disk-rollback: { node: follower, age: 1s, at: 7s, for: 1s }
    gates: { lost-writes: "= 0" }

  # A node can rebuild its snapshot from its log until it has compacted the log, so the fault waits for
  # that.
  - name: damaged-snapshot
    target: { store: { nodes: 3, profile: raft, set: { snapshot-entries: 20 } } }
    workload: set
    faults:
      - disk-flip: { node: follower, files: snapshot, when: { acknowledged: 200 }, for: 1s, at-most: 4s }
    gates: { lost-writes: "= 0" }

  # A single node loses the writes that are newer than the restored copy of its disk.
  - name: canary-single-disk-rolled-back
    target: { store: { nodes: 1, profile: raft } }
    workload: set
    faults:
      - disk-rollback: { node: random, age: 1s, at: 2s, for: 1s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # A store that never syncs loses acknowledged writes when all nodes lose power.
  - name: canary-never-synced
    target: { store: { nodes: 3, profile: raft, set: { fsync: never } } }
    workload: set
    duration: 8s
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 40 }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # A store that syncs once per second loses the writes since the last sync.
  - name: canary-synced-now-and-then
    target: { store: { nodes: 3, profile: raft, set: { fsync: interval 1s } } }
    workload: set
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # A store that claims to wait for its disk, but does not.
  - name: canary-acknowledged-before-the-sync
    target: { store: { nodes: 3, profile: raft, bug: acknowledge-before-fsync } }
    workload: set
    duration: 8s
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 40 }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # Followers confirm writes that they have only in memory. When all nodes lose power at once, a
  # majority has confirmed writes that no disk has.
  - name: canary-confirmed-in-memory
    target: { store: { nodes: 3, profile: raft, set: { level: received } } }
    workload: set
    duration: 8s
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 40 }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # Kafka acknowledges writes that its in-sync replicas have only in memory, and documents this.
  # They are lost when all nodes lose power at once.
  - name: canary-kafka-isr
    target: { store: { nodes: 3, profile: kafka-isr } }
    workload: set
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, profile: raft } }

  # PostgreSQL with synchronous standbys waits for all disks, and loses nothing.
  - name: postgres-sync
    target: { store: { nodes: 3, profile: postgres-sync } }
    workload: set
    faults:
      - power-failure: { node: all, at: 2s, until: { acknowledged: 20 }, at-most: 1s }
    gates: { lost-writes: "= 0" }
