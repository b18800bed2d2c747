# The built-in store's safeguards, with a canary for each one that real processes can demonstrate.
#
# Every canary turns one safeguard off. Its control has the same plan with the safeguard on, and
# must pass. The faults wait for conditions, such as another leader, so that the result does not
# depend on luck. The expected anomalies were predicted in advance (node/src/settings/predict.rs;
# `splitbrain node --describe` prints them).
suite: safeguards
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 450, duration: 5s, timeout: 1s }
tests:
  # --- when a write is acknowledged ---

  # A leader that is cut off acknowledges writes alone until it notices. The others elect a new
  # leader.
  - name: async
    target: { store: { profile: raft, set: { replication: async } } }
    workload: set
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 7s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: quorum } } }

  # The same, but the leader first waits for a follower, and then falls back to asynchronous
  # replication.
  - name: semi-sync-fallback
    target: { store: { profile: raft, set: { replication: semi-sync, fallback: after 150ms } } }
    workload: set
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 5, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: semi-sync, fallback: never } } }

  # Among five nodes the confirmation of one follower is not a majority. The leader and one follower
  # are cut off together and continue to acknowledge writes.
  - name: semi-sync-of-too-few
    target: { store: { nodes: 5, profile: raft, set: { replication: semi-sync, replicas: 1, fallback: never, majority: on } } }
    workload: set
    faults:
      - partition: { leader-side: minority, at: 1s, until: { acknowledged-by-victim: 5, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { nodes: 5, profile: raft, set: { replication: semi-sync, replicas: 2, fallback: never, majority: on } } }

  # A leader that is cut off acknowledges writes alone, as soon as it is the only in-sync node.
  - name: isr-unclean-election
    target: { store: { profile: raft, set: { replication: isr, min-in-sync: 1, replica-lag: 150ms, unclean-election: on } } }
    workload: set
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 5, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: isr, min-in-sync: 1, replica-lag: 150ms, unclean-election: off } } }

  # With every standby synchronous, the store is unavailable while one is gone, and loses nothing.
  - name: sync-all
    target: { store: { profile: raft, set: { replication: sync, level: applied } } }
    workload: set
    faults:
      - partition: { isolate: leader, at: 1s, until: { other-leader: true }, at-most: 3s }
    gates: { lost-writes: "= 0" }

  # The leader waits only for n3, but n3 is the leader. So it waits for no other node.
  - name: sync-with-one-standby
    target: { store: { profile: raft, set: { replication: sync, standbys: n3, election: bully } } }
    workload: set
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 5, other-leader: true }, at-most: 3s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { replication: sync, standbys: all, election: bully } } }

  # A leader that is cut off shows new values to readers before any other node has them, and the
  # next leader never gets them. Canary and control both have `reads: lease`, so there is no other
  # reason for stale reads.
  - name: visible-before-it-is-held
    target: { store: { profile: raft, set: { replication: semi-sync, fallback: never, wait-point: after-commit, reads: lease, election-timeout: 800ms } } }
    workload: { register: { keys: 2, reads: 60, compare-and-sets: 0 } }
    clients: 18
    timeout: 300ms
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1s, every: 4s, for: 2s }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { replication: semi-sync, fallback: never, wait-point: after-sync, reads: lease, election-timeout: 800ms } } }

  # --- who becomes leader ---

  # A follower that is cut off makes itself leader. After the heal its later epoch wins, but its log
  # lacks the writes that the others acknowledged meanwhile.
  - name: most-recent-without-majority
    target: { store: { profile: raft, set: { election: most-recent, completeness: off, reads: leader, majority: off } } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: most-recent, completeness: off, reads: leader, majority: on } } }

  - name: seniority-without-majority
    target: { store: { profile: raft, set: { election: seniority, completeness: off, reads: leader, majority: off } } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: seniority, completeness: off, reads: leader, majority: on } } }

  - name: bully-without-majority
    target: { store: { profile: raft, set: { election: bully, completeness: off, reads: leader, majority: off } } }
    workload: set
    faults:
      - partition: { isolate: n1, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: bully, completeness: off, reads: leader, majority: on } } }

  - name: ring-without-majority
    target: { store: { profile: raft, set: { election: ring, completeness: off, reads: leader, majority: off } } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: ring, completeness: off, reads: leader, majority: on } } }

  # The node with the highest number was down. When it is back, it takes over at once. It gets the
  # votes of a majority, although its log lacks the writes of the meantime.
  - name: bully-without-completeness
    target: { store: { profile: raft, set: { election: bully, completeness: off } } }
    workload: set
    faults:
      - kill: { node: n3, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: bully, completeness: on } } }

  # 1. n3 is down while the others acknowledge writes. It comes back without these writes.
  # 2. The leader is killed, so n3 and one other node run. n3 is promoted before the other node
  #    begins an election, and the two agree on n3.
  # With `completeness` they agree on the other node, because its log is more complete.
  - name: paxos-without-completeness
    target: { store: { profile: raft, set: { election: paxos, election-timeout: 1500ms, completeness: off } } }
    workload: set
    faults:
      - kill: { node: n3, at: 800ms, for: 1200ms }
      - kill: { node: leader, at: 1600ms, for: 2200ms }
      - promote: { node: n3, at: 2500ms, for: 1s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: paxos, election-timeout: 1500ms, completeness: on } } }

  # A leader was paused until its lock expired. When it continues, it answers reads as if it still
  # had the lock, until it hears of the new leader and steps down (`demote`, because fencing is
  # off).
  - name: lease-without-a-margin
    target: { store: { profile: raft, set: { election: lease, lock-ttl: 1s, reads: leader, fencing: off, demote: after 3s, lock-margin: off } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    duration: 9s
    timeout: 150ms
    faults:
      - pause: { node: leader, at: 1s, every: 4s, for: 2500ms }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { election: lease, lock-ttl: 1s, reads: leader, fencing: off, demote: after 3s, lock-margin: 200ms } } }

  # The holder of the lock is killed. Another node becomes leader when the lock has expired.
  - name: lease-election
    target: { store: { profile: raft, set: { election: lease, lock-ttl: 1s, lock-margin: 200ms } } }
    workload: set
    duration: 7s
    faults:
      - kill: { node: leader, at: 1s, until: { other-leader: true }, at-most: 5s }
    gates: { lost-writes: "= 0" }

  # Short timeouts for the answers of other nodes, in elections and after a start.
  - name: short-patience
    target: { store: { profile: raft, set: { election: most-recent, heartbeat: 25ms, election-timeout: 200ms, ask-window: 60ms, start-grace: 500ms } } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, every: 2s, for: 500ms }
    gates: { lost-writes: "= 0" }

  # An old leader that never steps down does no harm if it is dead before the next election. It
  # comes back as a follower.
  - name: old-leader-dead-for-sure
    target: { store: { profile: raft, set: { fencing: off, demote: never } } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 1s }
    gates: { lost-writes: "= 0" }

  # The failure detector adapts to the observed heartbeat intervals, so a slow leader is not suspected at
  # once.
  - name: adaptive-suspicion
    target: { store: { profile: raft, set: { suspicion: adaptive, suspicion-max: 1s } } }
    workload: set
    duration: 7s
    faults:
      - slow: { node: leader, stopped: 40ms, running: 20ms, at: 1s, for: 2s }
      - kill: { node: leader, at: 4s, for: 1s }
    gates: { lost-writes: "= 0" }

  # --- what a node stores, refuses and compares ---

  # 1. n3 leads first, because with equal logs the highest number wins. It is killed before
  #    anything is written. n2 becomes leader.
  # 2. n2 is cut off. n1 votes for n3 while the syncs of n1's disk do not return.
  # 3. n1 loses its power and forgets this vote. It votes for n2 in the same epoch, and the two
  #    acknowledge writes.
  # 4. n3, which is cut off by now, leads in this epoch too. Of two leaders in one epoch the
  #    higher number wins, so these writes are erased when n3 is connected again.
  - name: vote-not-on-disk
    target: { store: { profile: raft, set: { election: most-recent, durable-vote: off } } }
    workload: set
    rate: 150
    duration: 9s
    faults:
      - kill: { node: n3, at: 0s, for: 500ms }
      - power-failure: { node: n1, at: 1500ms, for: 2s }
      - partition: { isolate: n2, at: 1600ms, when: { leader-is: n2 }, for: 2900ms, at-most: 1s }
      - partition: { isolate: n3, at: 2900ms, for: 3600ms }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: most-recent, durable-vote: on } } }

  # 1. n3 leads first, because with equal logs the highest number wins. It is cut off.
  # 2. n2 is elected with n1's vote, and is cut off before n1 hears that it leads (messages to n1
  #    are delayed).
  # 3. n3 is connected again. n1 accepts it as leader, although it has voted in n2's later epoch.
  #    The two acknowledge writes.
  # 4. n2 is connected again and erases them.
  - name: fencing-off
    target: { store: { profile: raft, set: { election: most-recent, election-timeout: 1500ms, fencing: off } } }
    workload: set
    duration: 8s
    timeout: 2s
    faults:
      - delay: { node: n1, direction: inbound, by: 400ms, at: 800ms, for: 4s }
      - partition: { isolate: n3, at: 1s, when: { leader-is: n3 }, for: 1100ms, at-most: 200ms }
      - promote: { node: n2, at: 1100ms, for: 600ms }
      - partition: { isolate: n2, at: 1700ms, when: { leader-is: n2 }, for: 2500ms, at-most: 200ms }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: most-recent, election-timeout: 1500ms, fencing: on } } }

  # The operator restarts a follower without `--peer`. It then counts a majority of one, and acknowledges
  # writes beside the real leader. With the check it refuses to start, and the operator corrects the list.
  - name: restart-without-peers
    target: { store: { profile: raft, restart: without-peers, set: { members-check: off } } }
    workload: { set: { lists: 0 } }
    duration: 6s
    faults:
      - kill: { node: follower, at: 1s, for: 500ms }
    expect: { fail: divergence }
    control: { store: { profile: raft, restart: without-peers, set: { members-check: on } } }

  # 1. n3 leads and is cut off. It has entries that no other node has.
  # 2. Another node becomes leader, writes its first entry, and is killed. All elements of the workload
  #    are used up, so n3 keeps the longest log.
  # 3. The cut heals. The third leader sends n3 what follows that entry. n3 has another entry in its
  #    place, and accepts the new ones anyway.
  - name: logs-not-compared
    target: { store: { profile: raft, set: { election: most-recent, election-timeout: 1s, log-matching: off } } }
    workload: { set: { lists: 1000, elements: 130 } }
    clients: 30
    rate: 100
    timeout: 200ms
    duration: 10s
    faults:
      - partition: { isolate: n3, action: reject, at: 800ms, when: { leader-is: n3 }, for: 6s, at-most: 300ms }
      - kill: { node: source, at: 1s, trigger: { event: became-leader, delay: 200ms }, for: 200ms, at-most: 4s }
    expect: { fail: divergence }
    control: { store: { profile: raft, set: { election: most-recent, election-timeout: 1s, log-matching: on } } }

  # Figure 8 of the Raft paper, with three nodes:
  # 1. n3 leads and is cut off. It has elements that no other node has.
  # 2. n2 is elected with n1's vote, and is cut off before its own elements reach n1 (messages to
  #    n1 are delayed).
  # 3. n3 leads again. All elements of the workload are used up, so it writes nothing new. It
  #    counts two copies of its old elements, commits them, and shows them to readers.
  # 4. n3 is cut off. n2 wins the next election, because its last entry has the later epoch, and
  #    erases these elements.
  - name: older-epoch-counted
    target: { store: { profile: raft, set: { election: most-recent, election-timeout: 400ms, ask-window: 250ms, commit-own-epoch: off } } }
    workload: { set: { lists: 1000, elements: 130 } }
    clients: 30
    rate: 60
    timeout: 400ms
    duration: 10s
    faults:
      - delay: { node: n1, direction: inbound, by: 150ms, at: 600ms, for: 2500ms }
      - partition: { isolate: n3, at: 700ms, when: { leader-is: n3 }, for: 2900ms, at-most: 200ms }
      - partition: { isolate: n2, at: 1s, when: { leader-is: n2 }, for: 4300ms, at-most: 2500ms }
      - partition: { isolate: n3, at: 5500ms, when: { leader-is: n3 }, for: 3s, at-most: 500ms }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { election: most-recent, election-timeout: 400ms, ask-window: 250ms, commit-own-epoch: on } } }

  # --- where reads are served ---

  # A leader that is cut off answers reads with old data until it notices. Most operations are reads
  # and timeouts are short, because a client that waits for a write does not read.
  - name: reads-at-the-leader
    target: { store: { profile: raft, set: { election-timeout: 600ms, reads: leader } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    duration: 9s
    timeout: 150ms
    faults:
      - partition: { isolate: leader, at: 1s, every: 3s, for: 1500ms }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { election-timeout: 600ms, reads: read-index } } }

  # The same with a lease in the control: there the leader stops answering before another one is
  # elected.
  - name: reads-without-a-lease
    target: { store: { profile: raft, set: { election-timeout: 600ms, reads: leader } } }
    workload: { register: { keys: 2, reads: 90, compare-and-sets: 0 } }
    duration: 9s
    timeout: 150ms
    faults:
      - partition: { isolate: leader, at: 1s, every: 3s, for: 1500ms }
    expect: { fail: stale-read }
    control: { store: { profile: raft, set: { election-timeout: 600ms, reads: lease } } }

  # Leases with the default times, while the leader is paused, cut off and killed.
  - name: reads-by-lease
    target: { store: { profile: raft, set: { reads: lease } } }
    workload: { register: { keys: 4, reads: 80, compare-and-sets: 0 } }
    duration: 8s
    faults:
      - pause: { node: leader, at: 1s, for: 1s }
      - partition: { isolate: leader, at: 3500ms, for: 1s }
      - kill: { node: leader, at: 6s, for: 500ms }

  # Any node answers with the data it has. A follower learns of a commit a little later than the
  # client that wrote, so this needs no fault.
  - name: reads-at-any-node
    target: { store: { profile: raft, set: { reads: any } } }
    workload: { register: { keys: 2, reads: 70, compare-and-sets: 0 } }
    duration: 3s
    expect: { fail-without-faults: stale-read }
    control: { store: { profile: raft, set: { reads: read-index } } }

  # In the control each read carries the client's last position, and a node waits until it has applied it.
  # Here reads carry no position, so clients miss their own writes on a node that does not yet know that
  # they are committed.
  - name: sessions-without-positions
    target: { store: { profile: raft, weak-reads: as-local } }
    workload: { sessions: { consistency: session, reads: 80 } }
    clients: 3
    rate: max
    duration: 3s
    expect: { fail-without-faults: read-your-writes }
    control: { store: { profile: raft } }

  # Session reads keep their guarantee while nodes are paused, cut off and killed.
  - name: sessions-under-faults
    workload: { sessions: { consistency: session } }
    duration: 8s
    faults:
      - pause: { node: leader, at: 1s, for: 1s }
      - partition: { isolate: follower, at: 3500ms, for: 1s }
      - kill: { node: follower, at: 6s, for: 500ms }

  # A follower that is cut off returns stale data, because the reads set no bound on staleness.
  - name: reads-without-a-bound
    target: { store: { profile: raft, weak-reads: as-local } }
    workload: { bounded-reads: { within-ms: 800 } }
    timeout: 300ms
    duration: 6s
    faults:
      - partition: { isolate: follower, at: 1s, for: 3s }
    expect: { fail: stale-read }
    control: { store: { profile: raft } }

  # Bounded reads while the leader is paused, cut off and killed, and with slow links.
  - name: reads-within-a-bound
    workload: { bounded-reads: { within-ms: 300 } }
    duration: 9s
    faults:
      - pause: { node: leader, at: 1s, for: 1s }
      - partition: { isolate: leader, at: 3500ms, for: 1s }
      - kill: { node: leader, at: 6s, for: 500ms }
      - delay: { node: follower, by: 100ms, at: 7s, for: 1s }

  # --- who may write to a resource behind a lock ---

  # Some holders sleep until their lock has expired and another client has taken it, and then write
  # anyway. The clients do this by themselves, so there is no fault.
  - name: resource-tokens-ignored
    target: { store: { profile: raft, set: { resource-tokens: ignored } } }
    workload: lock
    duration: 8s
    expect: { fail-without-faults: stale-token }
    control: { store: { profile: raft, set: { resource-tokens: checked } } }

  # --- what the log stores ---

  # Every write is a statement with a condition: it changes nothing after its client has given up. A
  # follower that is cut off evaluates this condition later, when it is no longer true. With `row`
  # the condition is evaluated only once, by the leader.
  - name: statement-logging
    target: { store: { profile: raft, writes: timed-statements, set: { log-format: statement } } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2500ms }
    expect: { fail: divergence }
    control: { store: { profile: raft, writes: timed-statements, set: { log-format: row } } }

  # Statements with the same result on every node are stored as statements, all others as rows.
  - name: mixed-logging
    target: { store: { profile: raft, writes: timed-statements, set: { log-format: mixed } } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2500ms }
    gates: { lost-writes: "= 0" }

  # --- profiles that imitate real systems ---

  # A master that was paused continues to acknowledge writes until it is demoted.
  - name: redis-sentinel
    target: { store: { profile: redis-sentinel } }
    workload: set
    duration: 9s
    faults:
      - pause: { node: leader, at: 1s, until: { other-leader: true }, at-most: 7s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }

  - name: mysql-async
    target: { store: { profile: mysql-async } }
    workload: set
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 50, other-leader: true }, at-most: 7s }
    expect: { fail: lost-write }
    control: { store: { profile: raft } }

  # Semi-synchronous replication that falls back after 300 ms. The default of MySQL is ten seconds.
  - name: mysql-semi-sync
    target: { store: { profile: mysql-semi-sync, set: { fallback: after 300ms } } }
    workload: set
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 20, other-leader: true }, at-most: 7s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { fallback: after 300ms } } }

  # The source is killed before it falls back. So a replica has everything that was acknowledged,
  # and the replica with the most data is promoted.
  - name: mysql-semi-sync-in-time
    target: { store: { profile: mysql-semi-sync } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 1s }
      - kill: { node: leader, at: 3s, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: mongodb-majority
    target: { store: { profile: mongodb-majority } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: kafka-isr
    target: { store: { profile: kafka-isr } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 1s }
    gates: { lost-writes: "= 0" }

  - name: postgres-sync
    target: { store: { profile: postgres-sync } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 1s }
    gates: { lost-writes: "= 0" }

  # An operator promotes a standby while the primary is down. When the old primary comes back, it
  # becomes a standby. Until then the new primary waits for it, and no write is acknowledged.
  - name: postgres-sync-promoted
    target: { store: { profile: postgres-sync } }
    workload: set
    faults:
      - kill: { node: leader, at: 1s, for: 2s }
      - promote: { node: follower, at: 1500ms, for: 2s }
    gates: { lost-writes: "= 0" }

  # A follower that applies entries late is promoted. The canary keeps only what the follower has
  # applied, the control keeps everything that it has received. The lost writes were acknowledged
  # just before the crash. But a canary counts only anomalies that begin after a fault, so a short
  # pause comes first.
  - name: promoted-by-what-was-applied
    target: { store: { profile: raft, set: { apply-delay: 1s, promote-by: applied } } }
    workload: set
    faults:
      - pause: { node: follower, at: 500ms, for: 100ms }
      - kill: { node: leader, at: 2s, for: 1s }
    expect: { fail: lost-write }
    control: { store: { profile: raft, set: { apply-delay: 1s, promote-by: received } } }
