# The parts from which `splitbrain explore` composes plans. A plan's shape (see shapes.yaml) names some dimensions,
# such as the state and the fault. The plan takes one part from each dimension, and injects the faults of all its parts.
#
# A part can have these keys:
#
#   weight      how often the part is chosen, relative to the others; for a shape, its share of the time. Default: 1
#   is          other names for the part, which `only` can use to refer to a group of parts
#   only        the parts in other dimensions that it combines with
#   needs       properties that the store must have; see `Need` in catalog.rs
#   reaches     what must happen in a run for the plan to count; see `Goal` in catalog.rs
#   steps       for a shape, steps as in a suite. A step can also have `needs`, and `walk: N` adds the faults that
#               change a bare majority N times; see walk.rs.
#   choose      variables, each with a list of options. A plan picks one option. If two parts define the same
#               variable, the part from the earlier dimension wins.
#
# Faults are written as in a suite, with these additions:
#
#   $name       a variable. If it is null, the entry is left out. A list of faults becomes several entries.
#   ...: $name  inserts the entries of a map
#   {=: value}  the literal value, even if it looks like this notation
#   2E, 30/E    a time or a rate, where E is the measured failover time
#   2R          a rate, where R keeps the store moderately busy
#   1E..3E      a random time; 1..9 is a random number
#   $a + 50ms   a sum of times
#
# `at` defaults to 600ms, or to 200ms with a trigger. For a step's first fault, it defaults to $warm-up or $rest.
# A trigger without a label waits up to 4E per event, plus 4s.
#
# These variables depend on the target:
#
#   $task, $service     one of its maintenance tasks, and one of its services
#   $server             a service, or the store if the workload is commands; the `node` of a request trigger
#   $scope              the links that a partition cuts, with or without the links to services
#   $widest-scope       the same, always with the links to services
#   $replica            a follower, or any node if no leader is known
#   $lag                how long a follower must be away before it needs a snapshot
#   $drop-old-entries   $restart-others, if the leader sends a snapshot only after a restart
#   $snapshot-files     the pattern in `on-disk.snapshot`
#   $hold               a cut after which TCP resumes at once, if the network can do that
#   $serving            the condition that the store accepts writes again
#   $patience           how long a majority may take to accept a write
#   $slow-clock         the keys for a `clock-drift` that stays within `max-drift`
#   $old, $new          with --upgrade-from, the settings of the two versions
#   $file-operation     a trigger for one of the recorded file operations
#
# In each dimension, the part with the fewest requirements comes first.

choose:
  clients: [12, 12, 24]
  rate: [1R]
  timeout: [1E + 200ms, 3E]
  # The workload ends soon after the last heal, so this is only an upper limit. With steps, it only limits each wait
  # that has no `at-most`.
  duration: [25E + 40s]
  stop: [after-faults]
  mix: [null]
  alongside: [[]]
  # Lists of further workloads. A plan gets each one that the store supports, unless it would see an earlier one's keys.
  if-possible: [[]]
  # The most workloads that run together.
  workloads: [20]
  registers:
    - - &with-swaps { register: { keys: 3, reads: 50, compare-and-sets: 20 } }
      - &without-swaps { register: { keys: 3, reads: 50, compare-and-sets: 0 } }
  retries: [&retries { idempotent-retry: { again: 50, apart: 60 } }]
  without-leases:
    - - *with-swaps
      - *without-swaps
      - set: {}
      - batch: {}
      - append: { steps: 4, elements: 10 }
      - append: { elements: 30 }
      - counter: {}
      - counter: { sums: false, keys: 8 }
      - log: {}
      - siblings: {}
      - watch: { watchers: 3, wait-ms: 150, deletes: 30 }
      - queue: {}
      - bank: {}
      - *retries
      - sessions: { consistency: session }
      - deletes: { keys: 30 }
  # These rely on correct clocks.
  with-leases: [[lock: { ttl-ms: 800 }, bounded-reads: {}]]
  # Whether the victim is put to work after the fault; see chores.rs.
  follow-up: [false]
  # Whether to use the target's `snapshots` settings.
  snapshots: [true, true, true, false]
  spare: [false]
  # With --upgrade-from, the nodes start on the old version. Either some are upgraded before the plan's faults, or all
  # are upgraded in the middle of them.
  begins-old: [true]
  upgrade:
    - restart: { node: $replica, set: $new, at: 100ms }
    - restart: { node: majority, set: $new, at: 100ms }
    - restart: { node: all, set: $new, apart: 0.5E, at: 1s..3s }
  # Whether values are padded, if the target has the setting `value-size`.
  large-values: [false]

  # When the first of a shape's `steps` begins, and the pause after each step.
  warm-up: [1s]
  rest: [1E + 500ms]

  # The cluster reaches its state at the time $at, or at the event $ready. We wait at most $wait for that event.
  at: [200ms]
  ready: [null]
  wait: [3s]
  start: [{ label: fault, at: $at, trigger: $ready }]
  caused: [{ event: fault-active, label: cause }]
  # A fault is either too short for a failover, about as long as one, or longer.
  length: [100ms..0.6E, 0.8E..1.5E, 2.5E..3.5E]
  # How long syncs hang before a power failure.
  unsynced: [150ms]
  injected: [{ event: fault-active, label: fault }]
  healed: [{ event: fault-healed, label: fault }]
  restart-others: [{ kill: { node: majority, at: $lag + 400ms, for: 50ms } }]
  # A delay on all links. When an election triggers a fault, this keeps the new leader's first messages in flight
  # until the fault is active.
  latency: [30ms + 0.05E, 20ms + 0.03E, 50ms + 0.1E]

parts:
  state:
    - name: fresh
      weight: 2
      is: [healthy]
      choose: { at: [500ms..1s] }

    # The nodes take writes, and save snapshots.
    - name: serving
      weight: 2
      is: [healthy]
      choose: { at: [$lag + 0s..2s], rate: [2R], snapshots: [true] }

    # The fault hits right after an acknowledgement. The client that sent the write waits until the fault is active.
    - name: just-acknowledged
      only: { fault: [crash, partition, pause], victim: [source, leader, all-nodes] }
      choose: { at: [500ms..2s], ready: [{ event: acknowledged-write }] }

    # A follower is down, and comes back once the main fault has hit another node.
    - name: lagging-follower
      weight: 2
      needs: [known-leader]
      only: { size: [cluster], victim: [leader, follower, source] }
      choose: { at: [1500ms..2s], ready: [null, null, { event: acknowledged-write }] }
      faults:
        - kill: { node: follower, at: 400ms, until: { trigger: { ...: $injected, delay: 150ms } } }

    # A node has missed so much that it may need a snapshot. Its clients have stayed with it.
    - name: catching-up-after-cut
      weight: 2
      only: { size: [cluster] }
      reaches: snapshot-installation
      choose: &catching-up
        # We can't wait for the kill to be healed, because many stores respond only once they have caught up.
        ready: [{ ...: $caused, delay: $lag + 500ms + 0s..2E }]
        wait: [$lag + 2E + 3s]
        rate: [2R]
        snapshots: [true]
        timeout: [300ms]
      faults:
        - partition: { isolate: $replica, action: reject, label: cause, for: $lag + 500ms }
        - $drop-old-entries

    - name: catching-up-after-restart
      reaches: snapshot-installation
      only: { size: [cluster] }
      choose: *catching-up
      faults:
        - kill: { node: $replica, label: cause, for: $lag + 500ms }
        - $drop-old-entries

    # A new leader has been elected, and no client has reached it.
    - name: idle-term
      needs: [failover]
      only: { size: [cluster] }
      choose: { ready: [{ event: fault-healed, label: term, delay: 0.5E }] }
      faults:
        - partition: { isolate: all, scope: clients, action: reject, until: { trigger: $healed } }
        - kill: { node: leader, label: term, at: 800ms, until: { other-leader: true }, at-most: 6E + 2s }

    # The old leader is cut off with entries that only it has, and comes back once the main fault is active.
    - name: new-leader
      weight: 2
      needs: [failover-by-cut]
      only: { size: [cluster] }
      choose: { ready: [{ event: became-leader, delay: 0s..0.5E }], wait: [6E + 4s], clients: [30] }
      faults:
        - partition: { isolate: leader, action: stall, until: { trigger: $injected }, at-most: $wait }

    # Each node has accepted writes in isolation. The nodes exchange these writes just after the fault begins.
    - name: merging
      weight: 5
      needs: [no-single-leader]
      only: { size: [cluster] }
      choose: { at: [2500ms], unsynced: [1s] }
      faults:
        - partition: { isolate: all, action: stall, until: { trigger: { ...: $injected, delay: 100ms } } }

    - name: maintenance
      weight: 4
      choose:
        ready: [$caused]
        rate: [0.7R]
        snapshots: [false]
        # Maintenance discards the records of deletions, so a mistake brings old data back.
        if-possible: [[set: { lists: 0, removes: 90 }]]
      faults:
        - task: { name: $task, node: random, label: cause, at: 1500ms..2s, for: 6E + 8s }

    # In the next three states, the fault comes first, and the state arises while it is active.
    - name: task-under-fault
      weight: 4
      only: { fault: [degrading], victim: [one-node] }
      choose: { at: [1s], refuses: [growth] }
      faults: [{ task: { name: $task, node: source, trigger: $injected, for: 6E + 8s } }]

    - name: catch-up-under-fault
      weight: 3
      only: { fault: [degrading], victim: [leader, source], size: [cluster] }
      reaches: snapshot-installation
      choose: *catching-up
      faults:
        - partition: { isolate: $replica, action: reject, label: cause, until: { trigger: $injected } }
        - $drop-old-entries

    - name: election-under-fault
      weight: 3
      needs: [failover]
      only: { fault: [degrading], victim: [follower], size: [cluster] }
      choose: { at: [1s] }
      faults: [{ kill: { node: leader, trigger: $injected, for: 2E } }]

  # A `degrading` fault leaves its victim running.
  fault:
    - name: kill
      weight: 4
      is: [crash]
      faults: [{ kill: { node: $victim, ...: $start, for: $length } }]

    - name: power-failure
      weight: 3
      is: [crash]
      faults: [{ power-failure: { node: $victim, ...: $start, for: $unsynced, down: 50ms } }]

    - name: disk-torn
      is: [crash]
      faults: [{ disk-torn: { node: $victim, ...: $start, for: $unsynced, down: 50ms } }]

    - name: io-error
      weight: 3
      only: { state: [healthy], victim: [source] }
      faults: [{ syscall: { error: EIO, label: fault, at: $at, trigger: $file-operation, for: 1s } }]

    - name: stop
      faults: [{ stop: { node: $victim, ...: $start, for: $length } }]

    - name: pause
      weight: 2
      only: { victim: [one-node] }
      faults: [{ pause: { node: $victim, ...: $start, for: $length } }]

    - name: partition
      weight: 3
      choose: { action: [drop, reject, stall] }
      faults: [{ partition: { isolate: $victim, scope: $scope, action: $action, ...: $start, for: $length + 0.5E } }]

    - name: one-way-partition
      is: [degrading]
      weight: 2
      only: { victim: [one-node] }
      choose: { direction: [inbound, outbound] }
      faults: [{ partition: { isolate: $victim, direction: $direction, action: stall, ...: $start, for: 3E } }]

    # One end of each connection is closed at once. The other has to wait for its timeouts.
    - name: half-open
      weight: 2
      only: { victim: [one-node] }
      choose: { side: [source, majority] }
      faults:
        - partition: { isolate: $victim, scope: $scope, ...: $start, for: 3E }
        - half-open: { node: $side, trigger: $injected, for: 3E }

    - name: partial-partition
      weight: 2
      only: { victim: [all-nodes] }
      choose:
        form:
          - { halves: random }
          - { links: random, action: reject }
          - { majorities-ring: random, action: stall }
          - { halves: redrawn, action: reject, flap: { cut: 0.5E..1.2E, healed: 0.3E..1E } }
          - { majorities-ring: random, action: reject, flap: { cut: 100ms, healed: 150ms } }
      faults: [{ partition: { ...: $form, label: fault, at: $at, trigger: $ready, for: 4E } }]

    # Bytes are in flight on slow links when their connections break, again and again.
    - name: reset
      is: [degrading]
      weight: 2
      faults:
        - reset: { node: $victim, scope: $widest-scope, again: 0.3E..1E, ...: $start, for: 4E }
        - delay: { node: all, by: $latency, spread: 20ms, trigger: $injected, for: 4E }

    - name: delay
      is: [degrading]
      faults: [{ delay: { node: $victim, by: 0.15E..1E, ...: $start, for: 4E } }]

    - name: packet
      is: [degrading]
      faults: [{ packet: { node: $victim, loss: 20%, duplicate: 20%, ...: $start, for: 3E } }]

    - name: disk-slow
      is: [degrading]
      faults: [{ disk-slow: { node: $victim, by: 100ms..500ms, ...: $start, for: 3E } }]

    - name: disk-error
      is: [degrading]
      weight: 2
      faults: [{ disk-error: { node: $victim, on: syncs, ...: $start, for: 1E + 500ms } }]

    - name: disk-full
      is: [degrading]
      weight: 2
      # Many stores preallocate their log, so only a task needs new space in so short a time.
      choose: { refuses: [writes] }
      faults: [{ disk-full: { node: $victim, refuses: $refuses, ...: $start, for: 1E + 500ms } }]

    # The next two faults destroy data. The other nodes must have a copy of it, so the cluster must be healthy.
    - name: disk-flip
      weight: 2
      needs: [known-leader]
      only: &destructive
        state: [healthy]
        victim: [follower]
        aftermath: [heal, follow-up]
        size: [3-nodes, 5-nodes]
      choose: { of: [digits, digits, any] }
      # A file needs some data before a bit in it can be flipped.
      faults: [{ disk-flip: { node: $victim, of: $of, label: fault, at: $at, when: { acknowledged: 100 }, for: 500ms } }]

    - name: wipe
      needs: [known-leader]
      only: *destructive
      faults: [{ wipe: { node: $victim, ...: $start, for: 50ms } }]

    - name: clock-jump
      is: [degrading]
      only: { victim: [one-node] }
      choose: { to: [ahead, back], by: [3E, 1m] }
      faults: [{ clock-jump: { node: $victim, by: $by, to: $to, ...: $start, for: 3E } }]

    - name: clock-strobe
      is: [degrading]
      only: { victim: [one-node] }
      choose: { by: [0.5E, 3E], period: [1ms, 50ms] }
      faults: [{ clock-strobe: { node: $victim, by: $by, period: $period, ...: $start, for: 3E } }]

    - name: membership
      weight: 2
      only: { state: [healthy, new-leader], victim: [one-node], size: [cluster] }
      choose: { spare: [true], change: [replace, remove, abandon] }
      faults: [{ membership: { change: $change, node: $victim, ...: $start, for: 4E + 7s } }]

    - name: restore
      needs: [history]
      only: { state: [healthy, new-leader], victim: [one-node] }
      faults: [{ restore: { node: $victim, ...: $start } }]

    - name: promote
      needs: [failover]
      only: { victim: [follower] }
      faults: [{ promote: { node: $victim, ...: $start, for: 2E } }]

    # An operator promotes a follower only when the old leader is certainly down.
    - name: manual-failover
      weight: 12
      needs: [manual-failover]
      only: { state: [healthy], victim: [leader], aftermath: [heal] }
      faults:
        - kill: { node: leader, ...: $start, until: { trigger: { event: fault-healed, label: promotion } } }
        - promote: { node: follower, label: promotion, trigger: $injected, for: 2E }

    # A client's timeouts have nothing to do with the failover time.
    - name: service-outage
      weight: 6
      only: { victim: [all-nodes] }
      choose: { how: [kill, pause], lasts: [$length, 1s..12s] }
      faults: [{ $how: { node: $service, ...: $start, for: $lasts } }]

    - name: lost-reply
      weight: 6
      only: &at-request { state: [healthy], victim: [source] }
      choose: &request
        request: [{ node: source, scope: clients, label: fault, at: $at, trigger: { event: request, node: $server, nth: 1..5 } }]
      faults: [{ reset: { ...: $request, for: 10ms } }]

    - name: late-reply
      weight: 3
      only: *at-request
      choose: *request
      faults: [{ delay: { ...: $request, by: 200ms..6s, direction: outbound, for: 7s } }]

    - name: silence
      weight: 3
      only: *at-request
      choose: *request
      faults: [{ half-open: { ...: $request, for: 100ms..5s } }]

    - name: slow-service
      weight: 3
      only: { victim: [all-nodes] }
      faults: [{ delay: { node: $service, by: 0.1E..0.6E, ...: $start, for: 3E } }]

  victim:
    - { name: leader, weight: 4, is: [one-node], needs: [known-leader], choose: { victim: [leader] } }
    - { name: follower, weight: 3, is: [one-node], needs: [known-leader], choose: { victim: [follower] } }
    - { name: any-node, weight: 7, is: [one-node], needs: [no-known-leader], choose: { victim: [random] } }
    # The node where the state's event happened, such as the node that just acknowledged a write.
    - { name: source, weight: 6, is: [one-node], choose: { victim: [source] } }
    - { name: majority, only: { size: [cluster] }, choose: { victim: [majority] } }
    - { name: all-nodes, weight: 3, choose: { victim: [all] } }

  aftermath:
    # Nothing else happens, so the final audit sees a node that stays stuck.
    - name: heal
      weight: 6

    # We hold back the only node with a complete log, before the victim can recover from it. The victim and the
    # lagging follower then elect one of themselves, and the third node has to follow that leader.
    - name: victim-leads
      weight: 16
      needs: [failover]
      only: { state: [lagging-follower], fault: [crash], size: [3-nodes] }
      choose: { hold: [pause, pause, kill] }
      faults:
        - $hold:
            node: minority
            trigger: $injected
            until: { other-leader: true, acknowledged: 10, trigger: $healed }
            at-most: 6E + 8s

    # The victim runs each task, restarts, and becomes the leader.
    - name: follow-up
      weight: 16
      only: { victim: [one-node, majority] }
      choose: { follow-up: [true] }

    # Another node crashes during the fault, or while the first victim recovers.
    - name: second-victim
      weight: 4
      only: { victim: [one-node], size: [cluster] }
      choose: { crash: [kill, kill, power-failure], second: [leader, other-follower, minority], since: [$injected, $healed] }
      faults: [{ $crash: { node: $second, trigger: { ...: $since, delay: 0s..1E }, for: 50ms..2E } }]

    - name: all-restart
      weight: 2
      faults: [{ kill: { node: all, trigger: { ...: $healed, delay: 0s..1E }, for: 50ms } }]

    - name: all-restart-one-late
      needs: [failover]
      only: { size: [3-nodes] }
      choose: { first: [[follower, follower], [leader, follower]] }
      faults: [{ kill: { node: all, order: $first, apart: 50ms, trigger: { ...: $healed, delay: 2E }, for: 4E + 500ms } }]

    - name: all-lose-power
      weight: 2
      faults: [{ power-failure: { node: all, trigger: { ...: $healed, delay: 1E..2E }, for: 20ms, down: 50ms } }]

  # A workload is `lasting` if it keeps every write, and `contended` if clients often read what others have just
  # written. The highest weights go to the workloads that can detect a write being applied twice.
  workload:
    - name: short-transactions
      weight: 4
      is: [lasting, contended, transactions]
      choose: { workload: [{ append: { steps: 4, elements: 3..5, reads: 50 } }] }
    - name: reading-transactions
      weight: 3
      is: [contended, transactions]
      choose: { workload: [{ append: { steps: 8, open: 4..8, elements: 10..40, reads: 85 } }] }
    - name: long-transactions
      weight: 2
      is: [lasting]
      choose: { workload: [{ append: { steps: 4 } }] }
    - name: compare-and-set
      weight: 2
      is: [contended, registers]
      choose: { workload: [{ register: { keys: 1..4, reads: 55, compare-and-sets: 30 } }] }
    - name: registers
      is: [contended, registers]
      choose: { workload: [{ register: { keys: 1..8, reads: 60, compare-and-sets: 0 } }] }
    # Catches even a brief window for stale reads. It writes too little for the states that need snapshots.
    - name: one-register
      is: [contended, registers]
      only: { state: [fresh, just-acknowledged, lagging-follower, idle-term, new-leader, merging, election-under-fault] }
      choose: { workload: [{ register: { keys: 1, reads: 85, compare-and-sets: 0 } }] }
    - name: append
      weight: 4
      is: [lasting]
      choose: { workload: [{ append: { elements: 10..100 } }] }
    - name: watch
      weight: 4
      is: [lasting]
      choose: { workload: [{ watch: { watchers: 4, wait-ms: 150, deletes: 20..50 } }] }
    # Running several workloads at once tests more of the store under the same faults.
    - name: all-workloads
      weight: 8
      is: [lasting, contended]
      choose: { workload: [null], if-possible: [[$without-leases], [$registers, $with-leases, $without-leases]], clients: [24] }
    - name: set
      weight: 2
      is: [lasting]
      choose: { workload: [{ set: { lists: 0 } }] }
    - name: listed-set
      is: [lasting]
      choose: { workload: [{ set: { lists: 300, elements: 20000 } }] }
    - { name: log, weight: 4, is: [lasting], choose: { workload: [{ log: {} }] } }
    - { name: siblings, weight: 6, is: [lasting], choose: { workload: [{ siblings: { keys: 4..16, blind: 20..50 } }] } }
    - { name: counter, weight: 2, choose: { workload: [{ counter: {} }] } }
    - { name: merging-counter, weight: 2, is: [lasting], choose: { workload: [{ counter: { sums: false } }] } }
    - { name: idempotent-retry, weight: 3, choose: { workload: [{ idempotent-retry: { again: 50, apart: 60 } }] } }
    - { name: deletes, choose: { keys: [10..60], workload: [{ deletes: { keys: $keys } }] } }
    - { name: bank, choose: { workload: [{ bank: {} }] } }
    - { name: batch, is: [lasting], choose: { workload: [{ batch: {} }] } }
    - { name: queue, choose: { workload: [{ queue: {} }] } }
    - { name: lock, choose: { workload: [{ lock: {} }] } }
    - { name: jobs, choose: { workload: [{ jobs: {} }] } }
    - { name: sessions, choose: { workload: [{ sessions: { consistency: session } }] } }
    - { name: unique-ids, choose: { workload: [{ unique-ids: {} }] } }
