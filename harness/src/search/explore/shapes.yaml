# The shapes of `splitbrain explore`: schedules under which replicated stores are known to have failed.
#
# The faults are written as in a suite, with these additions:
#
#   $name       a variable of `choose`. A plan takes one of its options. Null leaves an entry out.
#   2E, 30/E    a time or a rate in units of the store's election time, which `failover` measures
#   1E..3E      a random time, or with 1..9 a random number
#   $a + 50ms   a sum of times
#
# `at` is 600ms by default, and `at_most` is the duration. The load ends soon after the last heal, so
# `duration` is only a limit. The `trigger` of a fault counts events from the start of the load, and
# that of `until` from the start of its fault. `$task` is a task of the description, and `$behind`
# the number of writes after which a follower needs a snapshot.
#
# A round runs each shape `weight` times, in this order. An option that the target does not support is
# not chosen.

choose:
  nodes: [3, 3, 5]
  clients: [12, 30]
  rate: [200, 80, 400]
  timeout: [1.5E, 4E]
  # Whether the settings of `snapshots` in the description apply.
  snapshots: [false, true]
  spare: [false]
  workload: [$lasting, $registers, $special]
  # These keep every write, so the final reads show any loss.
  lasting:
    - set: { lists: 300, elements: 20000 }
    - append: {}
    - set: { lists: 0 }
    - counter: { sums: false }
    - log: {}
    - siblings: {}
    - register: { keys: 200, compare-and-sets: 0 }
  # These read each key often, so they show stale reads.
  registers:
    - register: { keys: 1..4, reads: 60, compare-and-sets: 20 }
    - register: { keys: 1..8, reads: 70, compare-and-sets: 0 }
  special: &special
    - idempotent-retry: { again: 50, apart: 60 }
    - watch: { watchers: 8, wait-ms: 150, deletes: 40 }
    - append: { steps: 4 }
    - counter: {}
    - lock: {}
    - deletes: { keys: 10..100 }
    - bank: {}
    - queue: {}
    - sessions: { consistency: session }
    - set: { removes: 30 }
    - unique-ids: {}
    - jobs: {}
    - siblings: { keys: 4 }
    - register: { keys: 50, compare-and-sets: 0 }
  victim: [follower, leader, random]
  crash: [kill, disk-loss]
  # A delay of all links that keeps the first messages of a new leader in flight until a fault that
  # is triggered by its election is active.
  latency: [30ms + 0.05E, 20ms + 0.03E, 50ms + 0.1E]

shapes:
  # Every node takes writes alone. Then the copies have to merge, while connections break.
  - name: split-and-merge
    weight: 3
    leaders: [many, none]
    choose:
      rate: [80]
      workload: [{ siblings: { keys: 4 } }, $lasting, $registers, $special]
      cut:
        - { isolate: all, for: 1s..2s }
        - { halves: random, action: reject, for: 2s..3s }
        - { links: random, for: 2s..3s }
        - { isolate: random, for: 2s..3s }
      reset: [null, { reset: { node: all, again: 100ms, at: 2s, for: 1500ms } }]
    duration: 10s
    faults:
      - partition: $cut
      - $reset

  # A node loses its disk when the others have all its writes, and then writes the same keys again.
  - name: replaced-replica
    weight: 1
    leaders: [many, none]
    choose: { clients: [30], rate: [200], timeout: [1s], workload: [{ siblings: { keys: 8, blind: 50 } }, $lasting, $registers] }
    duration: 16s
    faults:
      - partition: { isolate: all, scope: clients, at: 1s, for: 2s }
      - wipe: { node: random, at: 3s, for: 50ms }
      # The others must not fill it before it has taken new writes.
      - pause: { node: majority, trigger: { event: fault-active, match: wipe }, until: { trigger: { event: fault-healed, match: wipe, delay: 200ms } } }

  # The power fails at the nodes that receive what others took for them, before they have synced it.
  - name: interrupted-handoff
    weight: 1
    leaders: [many, none]
    choose: { rate: [80], workload: [$lasting] }
    duration: 7s
    faults:
      - partition: { isolate: all, for: 2s }
      - disk-loss: { node: majority, at: 2500ms, for: 1s, down: 50ms }

  # Each node still hears another one while its own connection to that node breaks and is refused.
  - name: refused-connections
    weight: 3
    leaders: [many, none]
    choose: { nodes: [3], workload: [$lasting] }
    duration: 8s
    faults:
      - partition: { links: [n1->n2, n2->n3, n3->n1], action: reject, flap: { cut: 100ms, healed: 150ms }, for: 3s }
      - reset: { node: all, again: 330ms, for: 3s }

  # The followers hear the leader but it does not hear them, or the reverse. Its clients keep waiting.
  - name: one-way-cut
    weight: 1
    choose: { direction: [inbound, outbound], clients: [30], timeout: [4E], workload: [$lasting, $registers] }
    duration: 10E + 2s
    faults:
      - partition: { isolate: leader, direction: $direction, action: stall, for: 3E }

  # The messages of the leader are slow, and then lost. So it hears from a successor that knows less.
  - name: successor-knows-less
    weight: 2
    # Enough clients stay free for commits to be in flight at every moment.
    choose: { nodes: [3], clients: [60], rate: [80], timeout: [2E], workload: [$lasting] }
    duration: 10E + 2s
    faults:
      - delay: { node: all, by: 50ms + 0.05E, at: 300ms, until: { trigger: { event: became-leader, delay: 1E } } }
      - partition: { isolate: leader, direction: outbound, action: stall, scope: peers, at: 1200ms, until: { trigger: { event: became-leader, delay: 0.5E } } }

  # After a change of leader all nodes restart, and the last leader comes late.
  - name: restart-all-one-late
    weight: 2
    choose: { nodes: [3], workload: [$lasting], late: [[follower, follower], [leader, follower]] }
    duration: 18E + 8s
    faults:
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: 0s..1E } } }
      - kill: { node: all, order: $late, apart: 50ms, trigger: { event: became-leader, delay: 1E }, for: 4E + 500ms }

  # Nodes restart, from a snapshot if the store has any, under each workload in turn.
  - name: restart
    weight: 4
    choose:
      snapshots: [true]
      rate: [400]
      workload: *special
      victim: [follower, random]
      second: [leader, all, random]
      how: [kill, kill, stop]
    duration: 10E + 8s
    faults:
      - kill: { node: $victim, at: 1200ms, for: 50ms..1E }
      - $how: { node: $second, trigger: { event: fault-healed, delay: 300ms..600ms }, for: 50ms..1E }

  # A follower misses so many writes that it needs a snapshot, and campaigns meanwhile. Then it is
  # needed for a majority.
  - name: lagging-follower
    weight: 2
    choose:
      snapshots: [true, true, false]
      rate: [400]
      workload: [{ set: { lists: 300, elements: 20000 } }, { watch: {} }, $lasting, $special]
      victim: [follower, random]
      then: [leader, leader, source, random]
    duration: 14E + 10s
    faults:
      - partition:
          isolate: $victim
          until: { acknowledged: $behind, trigger: { event: acknowledged-write, delay: 2.5E } }
          at_most: 4E + 5s
      - kill: { node: $then, trigger: { event: fault-healed, delay: 0s..2E }, for: 1.5E }

  # The power fails just after writes were acknowledged, with or without torn writes.
  - name: power-cut
    weight: 2
    choose: { how: [disk-loss, disk-torn], hit: [all, all, majority, leader], workload: [$lasting] }
    duration: 10E + 8s
    faults:
      - $how: { node: $hit, until: { acknowledged: 10 }, at_most: 300ms, down: 50ms }

  # Two nodes campaign at the same time with equal logs, because they hear of each other late.
  - name: split-vote
    weight: 1
    choose: { workload: [$lasting] }
    duration: 16E + 4s
    faults:
      - delay: { node: all, by: 0.15E..0.3E, at: 300ms, until: { trigger: { event: became-leader, nth: 2, delay: 1E } } }
      - kill: { node: leader, until: { trigger: { event: became-leader } } }
      - kill: { node: leader, trigger: { event: became-leader, delay: 1.5E }, for: 2E }

  # A cut-off leader A collects entries. B is elected, commits a few, and dies just before A returns
  # with old messages and a longer log.
  - name: deposed-leader-returns
    weight: 2
    choose:
      nodes: [3]
      clients: [60, 12]
      timeout: [1E]
      rate: [250]
      workload: [$lasting]
      reign: [50ms..0.3E, 0.3E..1.5E]
    duration: 12E + 4s
    faults:
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: $reign + 50ms } } }
      - kill: { node: source, trigger: { event: became-leader, delay: $reign }, for: 3E }

  # A cut-off leader collects entries that are never committed. The first messages of its successor to
  # it are lost, so the successor has to search for the last entry that they share.
  - name: diverged-log
    weight: 3
    leaders: [one]
    choose:
      nodes: [3]
      clients: [48]
      rate: [100]
      timeout: [1E]
      snapshots: [false]
      # Watchers also see entries that a node applies and then takes back.
      workload: [&watchers { watch: { watchers: 24, wait-ms: 3000 } }, *watchers, *watchers, $lasting]
    duration: 10E + 4s
    faults:
      - delay: { node: source, by: $latency, trigger: { event: fault-active, match: partition }, for: 4E }
      - partition: { isolate: leader, for: 3E }
      - reset: { node: source, trigger: { event: fault-active, match: partition, delay: 2.3E }, for: 50ms }

  # All nodes die. A and B return, and A is elected with the vote of B. It is cut off before any of its
  # entries reach B. Then the old leader C returns, B restarts, and C asks B for its vote in the same epoch.
  # Both times B starts later than the candidate, so that it does not campaign itself, and a cut holds
  # the request for its vote until it is back. This does not depend on how long a start takes.
  - name: forgotten-vote
    weight: 3
    choose:
      nodes: [3]
      rate: [80]
      workload: [$lasting]
      latency: [40ms + 0.05E]
      later: [0.7E..0.9E, 0.5E..0.7E]
      voter:
        - kill: { node: follower, trigger: { event: became-leader }, for: $later }
        - kill: { node: follower, trigger: { event: became-leader }, for: $later }
        - disk-loss: { node: follower, trigger: { event: became-leader }, for: 1ms, down: $later }
    duration: 12E + 10s
    faults:
      - partition: { isolate: all, until: { trigger: { event: fault-healed, nth: 2 } } }
      - delay: { node: follower, by: $latency, until: { trigger: { event: became-leader, delay: 100ms } } }
      - kill: { node: leader, until: { trigger: { event: became-leader } } }
      - kill: { node: follower, for: 1ms }
      - kill: { node: follower, for: $later + 50ms }
      - &cut-off-successor
        partition: { isolate: source, trigger: { event: became-leader }, until: { trigger: { event: became-leader, delay: 0.5E } } }
      - $voter
      # The three heals are those of the delay, of C and of B.
      - partition: { isolate: all, trigger: { event: became-leader }, until: { trigger: { event: fault-healed, nth: 3 } } }

  # The same in a store with pre-votes, which an operator's request to lead skips. C has the longer log,
  # so B cannot pass a pre-vote of its own.
  - name: forgotten-vote-promoted
    weight: 3
    choose: { nodes: [3], workload: [$lasting] }
    duration: 12E + 6s
    faults:
      - &slow-election
        delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 100ms } } }
      # The cut hides the closed connections, on which both followers might campaign at once.
      - partition: { isolate: leader, until: { trigger: { event: became-leader } } }
      - kill: { node: source, trigger: { event: fault-active, match: partition, delay: 0.2E }, until: { trigger: { event: became-leader, delay: 1E } } }
      - promote: { node: follower, trigger: { event: fault-active, match: partition, delay: 0.4E }, for: 0.3E }
      - *cut-off-successor
      - kill: { node: follower, trigger: { event: became-leader }, for: 10ms }
      - promote: { node: source, trigger: { event: fault-healed, match: kill, nth: 2, delay: 0s..0.2E }, for: 1E }

  # Figure 8 of the Raft paper. A is cut off with entries of its own. B is elected, and cut off with
  # entries of its own. A is elected again and copies its old entries, while no client can add a new one.
  # B is elected again, and overwrites them. At last A leads, so that clients see what it has applied.
  - name: figure-8
    weight: 2
    choose:
      nodes: [3]
      clients: [60]
      # At a higher rate all clients would wait at A, and B would get no entry.
      rate: [25/E]
      timeout: [0.7E, 8E]
      snapshots: [false]
      workload: [$lasting]
      second: [0.6E]
      third: [0.5E + 100ms]
    duration: 24E + 3s
    faults:
      - *slow-election
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: $second + 0.3E } } }
      - &until-third-is-cut-off
        partition: { isolate: source, trigger: { event: became-leader }, until: { trigger: { event: became-leader, delay: $third + 20ms } } }
      - partition:
          isolate: all
          scope: clients
          direction: inbound
          action: stall
          trigger: { event: became-leader, delay: $second }
          until: { trigger: { event: became-leader, nth: 2 } }
      - &cut-off-third
        partition: { isolate: source, trigger: { event: became-leader, nth: 2, delay: $third }, until: { trigger: { event: became-leader, delay: 0.5E } } }
      - &let-third-follower-lag
        partition: { isolate: follower, trigger: { event: became-leader, nth: 3, delay: 0.3E }, for: 1.4E }
      - &cut-off-fourth
        partition: { isolate: leader, trigger: { event: became-leader, nth: 3, delay: 1.6E }, until: { trigger: { event: became-leader } } }

  # Figure 8 for leaders that write an entry when they are elected. A collects more old entries than fit
  # into a message, copies them slowly, and is cut off before its new entry follows.
  - name: figure-8-in-batches
    weight: 1
    choose:
      nodes: [3]
      clients: [60]
      rate: [70/E]
      timeout: [0.7E]
      snapshots: [false]
      workload: [$lasting]
      third: [200ms..350ms]
    duration: 24E + 3s
    faults:
      - *slow-election
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: 0.5E } } }
      # No successor is elected meanwhile, so the clients stay at A.
      - partition: { isolate: follower, for: 2.5E }
      - *until-third-is-cut-off
      - bandwidth: { node: source, limit: 48kB, direction: outbound, trigger: { event: fault-healed, match: partition, nth: 2, delay: 30ms }, until: { trigger: { event: fault-active, match: partition } } }
      - *cut-off-third
      - *let-third-follower-lag
      - *cut-off-fourth

  # Watches stay open at a follower while it is cut off and then gets a snapshot. The other nodes
  # restart, because a leader may keep old entries in memory.
  - name: watch-across-snapshot
    weight: 1
    choose:
      nodes: [3]
      snapshots: [true]
      clients: [30]
      rate: [200]
      # The first watches must outlast the snapshot, because only they have seen events before the cut.
      workload: [{ watch: { watchers: 15, wait-ms: 12000 } }]
    duration: 12E + 8s
    faults:
      - partition: { isolate: follower, until: { trigger: { event: fault-healed, match: kill, nth: 2 } } }
      - kill: { node: follower, at: 2s, for: 100ms }
      - kill: { node: leader, at: 2s, for: 100ms }

  # Short watches resume at old revisions while the store discards them. Many changes are deletions,
  # which leave nothing behind.
  - name: watch-after-compaction
    weight: 1
    choose:
      nodes: [3]
      snapshots: [true]
      clients: [30]
      # A key is deleted only after its write was acknowledged, so a higher rate gives fewer deletions.
      rate: [60]
      workload: [{ watch: { watchers: 8, wait-ms: 150, deletes: 50 } }]
    duration: 6E + 10s
    faults:
      - kill: { node: follower, at: 1s, for: 500ms }
      - kill: { node: follower, at: 6s, for: 500ms }

  # A follower that is cut off and behind is asked to lead, and again when the first request has timed
  # out. The leader is deposed meanwhile, and then asked to lead again.
  - name: interrupted-transfer
    weight: 3
    choose: { nodes: [3], rate: [80], timeout: [1E], workload: [$lasting, $registers] }
    duration: 6E + 3s
    faults:
      - partition: { isolate: follower, until: { trigger: { event: fault-active, match: partition, node: leader } } }
      - reset: { node: source, trigger: { event: fault-active, match: partition, delay: 50ms }, for: 50ms }
      - promote: { node: source, trigger: { event: fault-healed, match: reset, delay: 0.2E + 200ms }, for: 1E }
      - promote: { node: source, trigger: { event: fault-healed, match: promote }, for: 100ms }
      - partition: { isolate: leader, trigger: { event: fault-healed, match: promote, nth: 2 }, until: { trigger: { event: became-leader, delay: 0.2E } } }
      - promote: { node: source, trigger: { event: fault-healed, match: partition, nth: 2, delay: 0.5E }, for: 0.5E }

  # One digit in the files of a follower changes.
  - name: damaged-file
    weight: 1
    leaders: [one]
    choose: { workload: [$lasting], victim: [follower, random], of: [digits, digits, any], rate: [400], snapshots: [false, false, true] }
    duration: 10E + 8s
    faults:
      - disk-flip: { node: $victim, of: $of, when: { acknowledged: 300 }, for: 500ms }

  # The power of a follower fails while it writes all that it has missed, which fills many sectors.
  - name: torn-catch-up
    weight: 2
    choose: { workload: [$lasting], rate: [400], clients: [60], snapshots: [false] }
    duration: 10E + 8s
    faults:
      - partition: { isolate: follower, for: 300ms }
      - disk-torn: { node: source, trigger: { after: [{ event: fault-active, match: partition, delay: 150ms }], event: file-sync, node: source }, for: 50ms, down: 50ms }
      - partition: { isolate: follower, trigger: { event: fault-healed, match: disk-torn, delay: 200ms }, for: 300ms }
      - disk-torn: { node: source, trigger: { after: [{ event: fault-active, match: partition, nth: 2, delay: 150ms }], event: file-sync, node: source }, for: 50ms, down: 50ms }

  # A new leader knows less than its predecessor committed. It takes long to commit its first entry,
  # because its only follower lags.
  - name: slow-first-commit
    weight: 3
    choose:
      nodes: [3]
      workload: [$registers]
      clients: [60]
      rate: [100]
      timeout: [2.5E]
      disks: [{ disk-slow: { node: all, by: 0.1E..0.2E, for: 4E } }, null]
    duration: 14E + 6s
    faults:
      - delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 1E } } }
      - kill: { node: follower, until: { trigger: { event: fault-active, match: partition } } }
      - partition: { isolate: leader, at: 1E + 600ms, until: { trigger: { event: became-leader, delay: 1E } } }
      - $disks

  # The answers of the followers reach the leader ever later. Then its own messages are lost, and the
  # old answers keep arriving after the others have elected a new leader.
  - name: late-answers
    weight: 3
    choose:
      nodes: [3]
      clients: [60]
      # Enough clients stay free for the reads to be evenly spaced.
      rate: [20/E]
      timeout: [2.5E]
      # A plain write that waits in the delay could explain an old value.
      workload: [{ append: { reads: 60 } }, { register: { keys: 1, reads: 65, compare-and-sets: 35 } }]
    duration: 16E + 2s
    faults:
      - delay: { node: leader, direction: inbound, by: 4.5E, ramp: 4E, for: 11E }
      - partition: { one-way: { node: leader, direction: outbound }, action: stall, at: 6E + 600ms, for: 5E }

  # Requests wait at a paused leader until another node has acknowledged writes. When it continues, it
  # may still be cut off from the others.
  - name: paused-leader
    weight: 1
    choose:
      workload: [$registers, $registers, { lock: {} }, $lasting]
      clients: [30]
      timeout: [1E]
      cut:
        - partition: { isolate: source, trigger: { event: fault-active, match: pause }, until: { trigger: { event: became-leader, delay: 2E } } }
        - null
    duration: 10E + 2s
    faults:
      - pause: { node: leader, until: { trigger: { event: became-leader, delay: 0.5E..1E } } }
      - $cut

  # The members change at a leader that is being replaced.
  - name: membership-in-election
    weight: 2
    choose:
      spare: [true, true, false]
      workload: [$lasting]
      change:
        - { change: abandon, node: leader, at: 650ms, for: 2E }
        - { change: replace, node: follower, at: 450ms..700ms, for: 6E }
        - { change: remove, node: source, trigger: { event: became-leader }, for: 4E }
        - { change: remove, node: follower, at: 450ms..700ms, for: 4E }
        - { change: add, at: 450ms..700ms, for: 5E }
    duration: 16E + 8s
    faults:
      - partition: { isolate: leader, for: 3E }
      - membership: $change

  # Two leaders each remove a member, the second before it has committed an entry. Then each half of
  # four nodes may be a majority (raft-dev, 10 July 2015).
  - name: competing-changes
    weight: 2
    choose: { nodes: [4], rate: [80], timeout: [1E], workload: [$lasting] }
    duration: 16E + 8s
    faults:
      - delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 100ms } } }
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: 50ms } } }
      - membership: { change: abandon, node: source, trigger: { event: fault-active, match: partition }, for: 1E }
      - partition: { groups: [[n1, n4], [n2, n3]], trigger: { event: became-leader }, for: 5E }
      - membership: { change: abandon, node: source, trigger: { event: became-leader, delay: 0.7E }, for: 1E }

  # Figure 8 again, while clients read much and write little. A shows its old entries to them.
  - name: figure-8-with-readers
    weight: 1
    choose:
      nodes: [3]
      clients: [60]
      rate: [60/E]
      timeout: [1E]
      snapshots: [false]
      workload: [{ append: { reads: 90 } }, { register: { keys: 8, reads: 90, compare-and-sets: 0 } }]
      third: [60ms..0.3E]
    duration: 16E + 3s
    faults:
      - *slow-election
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: 0.5E } } }
      - *until-third-is-cut-off
      - *cut-off-third

  # Each new leader is cut off after a few round trips, and its predecessor returns. So logs diverge, and
  # are repaired only in part. This is figure 8 for leaders that write an entry when they are elected.
  - name: short-reigns
    weight: 2
    choose:
      nodes: [3, 3, 3, 5]
      clients: [60]
      rate: [150, 300]
      timeout: [1E]
      workload: [$lasting, $lasting, $registers]
      second: [0s, 0s..0.5E]
      third: [0.1E..1E]
      fourth: [0s..1E]
    duration: 24E + 3s
    faults:
      - delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, nth: 4 } } }
      - partition: { isolate: leader, until: { trigger: { event: became-leader, delay: $second + 20ms } } }
      - partition: { isolate: source, trigger: { event: became-leader, delay: $second }, until: { trigger: { event: became-leader, delay: $third + 20ms } } }
      - partition: { isolate: source, trigger: { event: became-leader, nth: 2, delay: $third }, until: { trigger: { event: became-leader, delay: $fourth + 20ms } } }
      - partition: { isolate: source, trigger: { event: became-leader, nth: 3, delay: $fourth }, until: { trigger: { event: became-leader } } }

  # A follower restarts twice while the requests that it has forwarded wait for the disk of the leader.
  - name: quick-restarts
    weight: 1
    choose: { nodes: [3], clients: [60], rate: [400], timeout: [3E], workload: [$registers, $lasting] }
    duration: 12E + 6s
    faults:
      - partition: { isolate: follower, at: 400ms, for: 2E + 1s }
      - disk-slow: { node: leader, by: 400ms, at: 400ms, for: 2E + 1s }
      - kill: { node: follower, for: 1ms }
      - kill: { node: source, trigger: { event: fault-healed, match: kill, delay: 100ms..250ms }, for: 1ms }
      - kill: { node: source, trigger: { event: fault-healed, match: kill, nth: 2, delay: 100ms..250ms }, for: 1ms }

  # A node crashes in the middle of a file operation. `--crash-points` tries all of them.
  - name: crash-at-file-operation
    weight: 1
    choose:
      snapshots: [true]
      rate: [400]
      workload: [$lasting]
      how: [disk-torn, disk-loss, kill]
      event:
        - { event: file-sync, nth: 5..200 }
        - { event: file-write, nth: 5..200 }
        - { event: file-rename, nth: 1..3 }
        - { event: file-unlink }
    duration: 8E + 6s
    faults:
      - $how: { node: source, trigger: $event, at_most: 3s, for: 50ms }
      - kill: { node: all, trigger: { event: fault-healed, delay: 0s..1E }, at_most: 4E + 4s, for: 50ms }

  # A sync fails, and later the power. The page cache had kept the data that never reached the disk.
  - name: failed-sync
    weight: 1
    choose: { workload: [$lasting], hit: [majority, leader, all] }
    duration: 10E + 8s
    faults:
      - disk-error: { node: $hit, on: syncs, for: 100ms }
      - disk-loss: { node: all, trigger: { event: fault-healed, delay: 1E..2E }, for: 20ms, down: 50ms }

  # An operator's task, such as a compaction or resharding, meets a crash or a cut.
  - name: task-under-faults
    weight: 3
    choose:
      fault:
        - $crash: { node: $victim, at: 1s..1500ms, for: 1E }
        - partition: { isolate: $victim, at: 600ms..1500ms, for: 3E }
    duration: 10E + 10s
    faults:
      - task: { name: $task, at: 800ms, for: 6E + 4s }
      - $fault

  # The clock of a cut-off leader is slow, so its lease outlasts the election of another. Followers that
  # lose their connection may campaign as early as they can.
  - name: slow-clock
    weight: 3
    choose:
      nodes: [3]
      clients: [60]
      rate: [400]
      timeout: [0.4E]
      workload: [{ register: { keys: 1, reads: 85, compare-and-sets: 0 } }]
      clock: [both, both, both, wall]
      speed: [70%, 70%, 90%, 25%]
    duration: 10E + 2s
    faults:
      - clock-drift: { node: leader, rate: $speed, clock: $clock, at: 400ms, for: 3E + 1s }
      - partition: { isolate: leader, for: 3E }
      - reset: { node: source, trigger: { event: fault-active, match: partition }, for: 50ms }

  # A follower loses its disk. When it is back, the leader dies.
  - name: replaced-disk
    weight: 1
    leaders: [one]
    choose: { workload: [$lasting, $special] }
    duration: 12E + 16s
    faults:
      - wipe: { node: follower, for: 50ms }
      - kill: { node: leader, trigger: { event: fault-healed, delay: 2E + 1s }, for: 1E }

  # Bytes are in flight on slow links when their connections break, again and again.
  - name: broken-connections
    weight: 1
    choose:
      break:
        - reset: { node: all, again: 0.3E..1E, for: 5E }
        - partition: { halves: redrawn, action: reject, flap: { cut: 0.5E..2E, healed: 0.3E..1E }, for: 8E }
    duration: 14E + 4s
    faults:
      - delay: { node: all, by: $latency, spread: 20ms, at: 300ms, for: 5E + 400ms }
      - $break

  # One to five faults of any kind, at random times.
  - name: random
    weight: 3
    duration: 10s
    faults: []

  # The leader is cut off until another node leads, twice. Every search begins with this.
  - name: failover
    weight: 1
    choose:
      nodes: [3]
      rate: [300]
      timeout: [1s]
      workload: [$registers, $lasting]
    duration: 35s
    faults:
      - partition: { isolate: leader, until: { other_leader: true }, at_most: 15s }
      - partition: { isolate: leader, trigger: { event: fault-healed, delay: 600ms }, until: { other_leader: true }, at_most: 15s }
