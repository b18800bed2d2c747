# Every workload on a store with all safeguards on, while the leader is killed and cut off. Each
# checker also has a canary: a weakened store that it must catch.
#
# The canaries for `register` and `set` are in release.yaml and safeguards.yaml. `bank` has no
# canary: no switch of the store can break a transaction in half, and so change the sum. A recorded
# history shows that its checker can fail.
suite: workloads
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 300, duration: 5s, timeout: 500ms }
tests:
  - name: append
    workload: append
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: transactions
    workload: { append: { steps: 4 } }
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: counter
    workload: counter
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: deletes
    workload: deletes
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: bank
    workload: bank
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: unique-ids
    workload: unique-ids
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: sessions
    workload: sessions
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: idempotent-retry
    workload: idempotent-retry
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, scope: clients, at: 2500ms, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: queue
    workload: queue
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  # A lock survives the loss of the leader: the next leader counts its time to live from the
  # beginning. Some holders write after their time is over, and the resource refuses them.
  - name: lock
    workload: lock
    duration: 7s
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: lock-without-fencing
    workload: { lock: { fencing: false } }
    duration: 7s
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }
    gates: { lost-writes: "= 0" }

  # With frequent snapshots, a restarted node reports old revisions as compacted.
  - name: watch
    target: { store: { profile: raft, set: { snapshot-entries: 100 } } }
    workload: watch
    clients: 12
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: log
    workload: log
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  - name: jobs
    workload: jobs
    faults:
      - kill: { node: leader, at: 1s, for: 700ms }
      - partition: { isolate: leader, at: 2500ms, for: 1s }

  # A leader that is cut off appends elements alone. After the heal they are lost.
  - name: canary-append
    target: { store: { profile: raft, set: { replication: async } } }
    workload: append
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: quorum } } }

  # The transactions of such a leader see lists that continue differently on the other nodes.
  - name: canary-transactions
    target: { store: { profile: raft, set: { replication: async } } }
    workload: { append: { steps: 4 } }
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: incompatible-order }
    control: { store: { profile: raft, set: { replication: quorum } } }

  # Two leaders increment from the same value.
  - name: canary-counter
    target: { store: { profile: raft, set: { replication: async } } }
    workload: counter
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: lost-update }
    control: { store: { profile: raft, set: { replication: quorum } } }

  - name: canary-unique-ids
    target: { store: { profile: raft, set: { replication: async } } }
    workload: unique-ids
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: duplicate }
    may-break: [lost-write] # The old leader's writes are dropped.
    control: { store: { profile: raft, set: { replication: quorum } } }

  # A client writes to the old leader, and after the heal its own writes are gone. Canary and
  # control both use `reads: leader`. With `read-index` the reads would wait for a majority until
  # the client gives up, and that ends its session. There are many clients, because each has only a
  # short time before it writes again.
  - name: canary-sessions
    target: { store: { profile: raft, set: { replication: async, reads: leader } } }
    clients: 27
    workload: { sessions: { sessions: 60 } }
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: read-your-writes }
    may-break: [lost-write] # The old leader's writes are dropped.
    control: { store: { profile: raft, set: { replication: quorum, reads: leader } } }

  # Two leaders dequeue the same elements.
  - name: canary-queue
    target: { store: { profile: raft, set: { replication: async } } }
    workload: queue
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: duplicate }
    may-break: [lost-write] # The old leader's writes are dropped.
    control: { store: { profile: raft, set: { replication: quorum } } }

  # Two leaders grant the same lock to two clients.
  - name: canary-lock
    target: { store: { profile: raft, set: { replication: async } } }
    workload: lock
    duration: 8s
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: two-holders }
    may-break: [lost-write] # The old leader's writes are dropped.
    control: { store: { profile: raft, set: { replication: quorum } } }

  # Requests arrive and are executed, but the answers are held back. So the clients send the
  # requests again.
  - name: canary-idempotent-retry
    target: { store: { profile: raft, set: { idempotency: off } } }
    workload: { idempotent-retry: { again: 0 } }
    faults:
      - partition: { isolate: leader, direction: outbound, action: stall, scope: clients, at: 1s, for: 1500ms }
    expect: { fail: duplicate }
    control: { store: { profile: raft, set: { idempotency: on } } }

  # No watcher at the other nodes ever sees the changes that the old leader made alone.
  - name: canary-watch
    target: { store: { profile: raft, set: { replication: async } } }
    workload: watch
    clients: 12
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: poll-skip }
    may-break: [lost-write] # The old leader's writes are dropped.
    control: { store: { profile: raft, set: { replication: quorum } } }

  # The messages that the old leader acknowledged alone are lost.
  - name: canary-log
    target: { store: { profile: raft, set: { replication: async } } }
    workload: log
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: quorum } } }

  # The old leader reports jobs as done, so no successor does them.
  - name: canary-jobs-never-done
    target: { store: { profile: raft, set: { replication: async } } }
    # Crashed workers pause, and the old leader could be left without any.
    workload: { jobs: { crashes: 2 } }
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 30, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: quorum } } }

  # A worker crashes after it has done its job, and its successor does the job again.
  - name: canary-jobs-done-twice
    target: { store: { profile: raft, set: { idempotency: off } } }
    workload: { jobs: { crashes: 40 } }
    expect: { fail-without-faults: duplicate }
    control: { store: { profile: raft, set: { idempotency: on } } }
