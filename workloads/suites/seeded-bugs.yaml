# The built-in store's seeded bugs, with a canary for each one that real processes can expose.
#
# Every canary runs a store with one bug (`splitbrain list bugs`). Its control is the same test
# without the bug. The faults wait for conditions, so that the result does not depend on luck.
# node/README.md says what finds the other bugs.
suite: seeded-bugs
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 9, rate: 450, duration: 5s, timeout: 1s }
tests:
  # A leader that is cut off continues to acknowledge writes alone.
  - name: acknowledge-before-replication
    target: { store: { bug: acknowledge-before-replication } }
    workload: set
    duration: 9s
    faults:
      - partition: { isolate: leader, at: 1s, until: { acknowledged-by-victim: 10, other-leader: true }, at-most: 7s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3 } }

  # A follower that is cut off elects itself. After the heal its later epoch wins, but its log lacks
  # the writes that the others acknowledged meanwhile.
  - name: elect-by-half
    target: { store: { bug: elect-by-half } }
    workload: set
    faults:
      - partition: { isolate: follower, at: 1s, for: 2s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3 } }

  # n3 leads first: with equal logs `bully` elects the highest number. It is cut off. n2 becomes
  # leader, acknowledges writes together with n1, and is killed; what it had sent to n3 is lost.
  # After the heal n1 receives old messages of n3, accepts n3 as leader and cuts the entries that n2
  # had acknowledged. No running node has them any more. Then the next two leaders get the same faults.
  - name: accept-lower-epoch
    target: { store: { bug: accept-lower-epoch, set: { election: bully } } }
    workload: set
    duration: 15s
    faults:
      - partition: { isolate: n3, action: stall, at: 200ms, when: { leader-is: n3, acknowledged: 150 }, for: 3500ms, at-most: 4s }
      - kill: { node: n2, at: 200ms, when: { leader-is: n2, acknowledged: 250 }, for: 4500ms, at-most: 6s }
      - partition: { isolate: leader, action: stall, at: 9s, for: 3500ms }
      - kill: { node: leader, at: 11s, for: 3s }
    expect: { fail: lost-write }
    control: { store: { nodes: 3, set: { election: bully } } }

  # Figure 8 of the Raft paper, with three nodes:
  # 1. n3 leads and is cut off. It has elements that no other node has.
  # 2. n2 is elected with n1's vote, and is cut off before its own elements reach n1 (messages to
  #    n1 are delayed).
  # 3. n3 leads again. All elements of the workload are used up, so it writes nothing new. It
  #    counts two copies of its old elements, commits them, and shows them to readers.
  # 4. n3 is cut off. n2 wins the next election, because its last entry has the later epoch, and
  #    erases these elements.
  - name: commit-older-epoch
    target: { store: { bug: commit-older-epoch, set: { election: most-recent, election-timeout: 400ms, ask-window: 250ms } } }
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
    control: { store: { nodes: 3, set: { election: most-recent, election-timeout: 400ms, ask-window: 250ms } } }

  # The followers hear the leader, but the leader does not hear them. So it steps down, and tells
  # its clients that their open writes did not happen. The next leader commits these writes, and
  # other clients read them.
  - name: definite-when-unknown
    target: { store: { bug: definite-when-unknown } }
    workload: set
    timeout: 2s
    duration: 9s
    faults:
      - partition: { isolate: leader, direction: inbound, action: stall, at: 1s, every: 2500ms, for: 1500ms }
    expect: { fail: aborted-read }
    control: { store: { nodes: 3 } }

  # A restarted node starts from its snapshot, and the snapshot lacks one change.
  - name: snapshot-without-last-entry
    target: { store: { bug: snapshot-without-last-entry, set: { snapshot-entries: 40 } } }
    workload: set
    faults:
      - kill: { node: follower, at: 2s, for: 500ms }
    expect: { fail: divergence }
    control: { store: { nodes: 3, set: { snapshot-entries: 40 } } }

  # n3 leads first: with equal logs `bully` elects the highest number. It is cut off and told to
  # remove both other nodes at once. With two unfinished changes it is a cluster of one node. It
  # acknowledges writes alone, and the others never see them.
  - name: change-twice-at-once
    target: { store: { bug: change-twice-at-once, set: { election: bully } } }
    workload: set
    duration: 6s
    faults:
      - partition: { halves: [n1, n2], at: 1500ms, for: 3s }
      - membership: { change: abandon, node: n3, at: 1550ms, for: 2s }
    expect: { fail: divergence }
    control: { store: { nodes: 3, set: { election: bully } } }

  # A restarted node applies its log twice.
  - name: apply-twice
    target: { store: { bug: apply-twice } }
    workload: append
    faults:
      - kill: { node: follower, at: 1s, for: 500ms }
    expect: { fail: divergence }
    control: { store: { nodes: 3 } }

  # A restarted node starts from its snapshot, which lacks the idempotency keys. When a client sends
  # a request again, this node executes it twice and the others once. Between the two requests there
  # are more writes than between two snapshots.
  - name: snapshot-without-keys
    target: { store: { bug: snapshot-without-keys, set: { snapshot-entries: 40 } } }
    workload: { idempotent-retry: { again: 50, apart: 60 } }
    duration: 8s
    faults:
      - kill: { node: follower, at: 1s, every: 2s, for: 300ms }
    expect: { fail: divergence }
    control: { store: { nodes: 3, set: { snapshot-entries: 40 } } }

  # A restarted node has only the changes after its snapshot, and does not tell its watchers.
  - name: watch-ignores-compaction
    target: { store: { bug: watch-ignores-compaction, set: { snapshot-entries: 40 } } }
    workload: watch
    faults:
      - kill: { node: follower, at: 1s, for: 500ms }
    expect: { fail: poll-skip }
    control: { store: { nodes: 3, set: { snapshot-entries: 40 } } }

  # When a follower starts, a digit in its log has changed. A correct store notices this by the
  # checksum and refuses to start, so the digit is restored. This store starts, and has other data
  # from then on.
  - name: skip-checksum
    target: { store: { bug: skip-checksum } }
    workload: set
    faults:
      - disk-flip: { node: follower, of: digits, when: { acknowledged: 250 }, for: 1s, at-most: 4s }
    expect: { fail: divergence }
    control: { store: { nodes: 3 } }

  # Two clients swap the same value at the same time, and both succeed.
  - name: compare-before-replication
    target: { store: { bug: compare-before-replication } }
    workload: { register: { keys: 1, reads: 20, compare-and-sets: 60 } }
    expect: { fail-without-faults: lost-update }
    control: { store: { nodes: 3 } }

  # A follower answers from its own data, which is a moment behind the leader's.
  - name: stale-follower-read
    target: { store: { bug: stale-follower-read } }
    workload: { register: { keys: 2 } }
    expect: { fail-without-faults: stale-read }
    control: { store: { nodes: 3 } }
