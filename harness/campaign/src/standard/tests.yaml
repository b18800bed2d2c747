# The standard suite. After the measurements, the longest tests come first, so that none is left to run alone at the end.
# ../plans/parts.yaml explains the notation. For example, 2E is twice the measured failover time or, for a store without
# a failover, twice the time that its replicas take to converge.
#
# A test has `steps` as in a suite, with the additions in parts.yaml. We leave out the steps that the target doesn't
# support or guarantee.
#
#   is          the search's names for the test's faults. A guarantee's `skip` accepts them too.
#   measures    what the later tests learn from this one
#   insists     whether the test repeats a measurement that saw no failover
#   uses        a resource without which the faults can't affect a store
#   size        `any` if the seed may draw the cluster's size. One of the tests with `large` gets five nodes.
#   any-of      a kind of fault that only has to take effect once, because it may find nothing to act on
#   progress    what a store that owes a failover must also have, for the test to require progress
#   otherwise   the faults to use if the guarantee excepts every step, as it may for the leader
#   images      how long to test crash images at least, instead of running any steps
#   needs       what the store must have for a test or a step to make sense
#   for-each    a kind of process; see ../application.rs. Each one gets a copy of the test, such as `db-outage`.
#   at-each-transition  faults that disturb a transition. The test gets a step for each one under `transitions`.
#   needs-first-step    whether the rest of the test is pointless without its first step
#
#   $leader, $follower    those roles, or n1 and n2 if the store reports no leader
#   $each                 the leader. If the store reports none, the step is repeated for each node.
#   $it                   the process that a copy is for. $its-leader, $its-follower and $server refer to it too.
#   $every-node           the fault is copied for each node, so that each copy has its own evidence
#   $until-failover       until another node leads or, if the store reports no leader, until writes go on. Without
#                         an automatic failover, this is a short time.
#   $long-lease           a lease in milliseconds that outlasts a restart
#   $peers                the links between nodes, or the links to services if the nodes use no others
#   $every-size           the fault is copied for sizes from 3 kB to 50 kB
#   $each-task            the step is repeated for each of the target's tasks
#   $each-surplus         a follower. The step is repeated until the cluster has its smallest size.
#   $installing           the event that `source` begins to install a snapshot
#   $log-files            the pattern in `on-disk.log`, if there is one
#   $newcomer             the first spare node, if the target `$has-spare`
#   $slowest-clock        the lowest clock rate that `explore.max-drift` allows
#
# If a variable has several options, the first is the usual one, and the seed draws among them. Only `rate`, `timeout`
# and `snapshots` may have several; see configuration.rs.
# A test that chooses neither `if-possible` nor `workloads` gets the least tested workloads first; see coverage.rs.

choose:
  workload: [null]
  if-possible: [[$without-leases, $with-leases]]
  clients: [18]
  rate: [1R, 0.5R, 2R]
  timeout: [1E + 500ms, 3E + 2s]
  snapshots: [false, true]
  begins-old: [false]
  upgrade: [null]

# The order under `run --budget`: first the tests that can find the most for their time. A test's load `takes` about this
# long, plus its `failovers` times E. The other tests follow, at the average in estimate.rs. No budget leaves out a test
# with `always`, or one that measures the store.
by-value:
  - { test: upgrade, takes: 6s, failovers: 8, always: true }
  - { test: power-failure, takes: 4s, failovers: 4, always: true }
  - { test: torn-writes, takes: 3s, failovers: 8 }
  - { test: pause, takes: 2s, failovers: 5, always: true }
  - { test: restart, takes: 4s, failovers: 0 }
  - { test: kill, takes: 4s, failovers: 0, always: true }
  - { test: partition, takes: 4s, failovers: 4, always: true }
  - { test: outage, takes: 12s, failovers: 0 }
  - { test: short-reign, takes: 3s, failovers: 26 }
  - { test: walk, takes: 5s, failovers: 36 }
  - { test: disk-errors, takes: 7s, failovers: 6 }
  - { test: catch-up, takes: 9s, failovers: 5 }
  - { test: sole-witness, takes: 6s, failovers: 18 }
  - { test: bursts, takes: 4s, failovers: 6 }
  - { test: clock-skew, takes: 5s, failovers: 8 }
  - { test: transitions-crash, takes: 12s, failovers: 10 }
  - { test: one-way-partition, takes: 5s, failovers: 6 }
  - { test: lost-reply, takes: 35s, failovers: 0 }
  - { test: long-partition, takes: 12s, failovers: 3 }
  - { test: split-vote, takes: 2s, failovers: 26 }
  - { test: interrupted-catch-up, takes: 14s, failovers: 10 }
  - { test: silence, takes: 15s, failovers: 0 }
  - { test: late-reply, takes: 22s, failovers: 0 }
  - { test: partial-partition, takes: 2s, failovers: 4 }

# What a node does rarely. The faults under `cause` bring a transition about, and `skip` accepts the names under `is`.
#
#   $subject    the node that goes through the transition
#   $cut        the node whose isolation disturbs it most
#   $begins     when it begins
#   $after      when it has just ended, for a fault that follows one which started when it `$begins`
#   $during     the fault is copied for each moment under `during` whose `needs` are met, and gets its `start`.
#               The faults under `prepare` come before the cause. A `caveat` is listed under "Not tested".
transitions:
  # The members change first, because a store may refuse that for seconds after a restart or a partition.
  # Slow links stretch each step of a change. The newcomer begins as a learner, if the store has those.
  - is: [membership, replace-member]
    needs: [peers, history, known-leader, spare]
    cause:
      - &slow-change { delay: { node: all, scope: $peers, by: 30ms, until: { trigger: { event: fault-healed, label: cause } } } }
      - membership: { change: add, label: cause, for: 6E + 20s }
    during:
      - start: &copying { trigger: { event: byte-received, node: $newcomer, nth: 1500, within: cause }, at-most: 4E + 20s }
      - needs: [learners]
        start: { trigger: { event: became-voter, within: cause }, at-most: 6E + 20s }
    choose: { subject: $newcomer, cut: leader, begins: *copying, after: &cause-healed { trigger: { event: fault-healed, label: cause } } }

  # When the first follower stores the change, the leader can't know yet that it is committed. The writes in flight get
  # 300 ms to finish before it.
  - is: [membership, replace-member]
    needs: [history, known-leader, minority, members]
    cause: [*slow-change, membership: { change: remove, node: follower, label: cause, at: 300ms, for: 6E + 20s }]
    during:
      - needs: [file-calls]
        # The load is held until the fault hits, so that the write that triggers it is not a client's.
        prepare: &hold-load [partition: { isolate: all, scope: clients, action: $hold, until: { trigger: { event: fault-active, label: hit } } }]
        start: { label: hit, trigger: { event: file-write, match: $log-files, node: follower, within: cause }, at-most: 6E + 20s }
      - &timed
        needs: [no-file-calls]
        start: { at: 40ms }
        caveat: no file write could be awaited, so the fault came after 40 ms, when a short task or removal may have been over
    choose: { subject: leader, cut: leader, begins: { at: 0s }, after: *cause-healed }

  - is: [catch-up]
    needs: [store, peers, snapshots]
    cause:
      - partition: { isolate: $follower, scope: $peers, action: reject, when: $serving, at-most: $patience, for: $lag + 1s }
      - $drop-old-entries
    during:
      - start: &installing { trigger: $installing, at-most: $lag + 6E + 4s }
    choose: { subject: source, cut: source, begins: *installing, after: { at: 500ms } }

  - is: [maintenance]
    needs: [store]
    cause: [task: { name: $each-task, node: $leader, label: cause, for: 6E + 8s }]
    during:
      - needs: [file-calls]
        prepare: *hold-load
        # A task need not write any file.
        start: { label: hit, optional: true, trigger: { event: file-write, node: source, within: cause }, at-most: 6E + 8s }
      - *timed
    choose: { subject: source, cut: source, begins: { at: 0s }, after: *cause-healed }

tests:
  - name: nothing-breaks
    measures: baseline
    choose: { duration: [2s], timeout: [2s], rate: [2R], stop: [at-end] }

  # The second kill is usually too short for a failover. A store that forgets its locks only shows that if a lease
  # outlasts the restart of all nodes.
  - name: kill
    needs: [store]
    measures: { failover: kill }
    choose: { if-possible: [[$registers, lock: { ttl-ms: $long-lease, late: 0 }, $without-leases, bounded-reads: {}]] }
    steps:
      - faults: [kill: { node: $each, ...: $until-failover }]
      - faults: [kill: { node: $leader, for: 200ms }]
      - { repeat: 2, needs: [locks], faults: [kill: { node: all, for: 10ms }] }
    otherwise: [kill: { node: $follower, for: 2s }]

  # The new leader is cut off too, so that one slow election doesn't make all later tests longer.
  - name: partition
    needs: [store]
    measures: { failover: cut }
    # Locks can't run beside lists, and matter more here.
    choose: { timeout: [3s], if-possible: &locks-first [[$registers, $with-leases, $without-leases]] }
    steps:
      - needs: [failover]
        faults:
          - partition: { isolate: leader, scope: $peers, ...: $until-failover }
          - partition: { isolate: source, scope: $peers, trigger: { event: became-leader, delay: 1500ms }, ...: $until-failover }
      - needs: [known-leader, no-failover]
        faults: [partition: { isolate: leader, scope: $peers, ...: $until-failover }]
      - needs: [no-known-leader]
        faults: [partition: { isolate: $each, scope: $widest-scope, ...: $until-failover }]
    otherwise: [partition: { isolate: $follower, scope: $peers, for: 3s }]

  # These run if only the other test has seen a failover. They wait until the gate `progress` is broken. A leader that
  # still reaches its coordinator may rightly stay in office, so this cut is wider.
  - name: failover-after-kill
    needs: [store, peers]
    measures: { failover: kill }
    insists: true
    progress: [minority]
    steps:
      - faults: [kill: { node: $each, ...: $until-failover }]

  - name: failover-after-partition
    needs: [store, peers]
    measures: { failover: cut }
    insists: true
    progress: [minority]
    steps:
      - faults: [partition: { isolate: $each, scope: $widest-scope, action: $hold, ...: $until-failover }]

  # This runs if an operator fails over, or if no node took over. The first promotion finds the standbys behind.
  - name: manual-failover
    needs: [store, peers, known-leader]
    measures: { failover: promotion }
    choose: { until-promoted: [{ until: { other-leader: true }, at-most: 20s }] }
    steps:
      - faults:
          - partition: { isolate: leader, scope: $peers, action: reject, when: $serving, at-most: $patience, for: 1500ms }
          - kill: { node: source, at: 1s, ...: $until-promoted }
          - promote: { node: follower, at: 600ms, for: 2s }
      - faults:
          - kill: { node: leader, ...: $until-promoted }
          - promote: { node: follower, for: 2s }

  # The old version writes for a while, and the audit reads from the new one.
  - name: upgrade
    needs: [upgrade]
    # Deletes can't run beside registers, which the next test has.
    choose:
      begins-old: [true]
      snapshots: [true]
      warm-up: [3s]
      if-possible: &deletes-first [[deletes: { keys: 30 }, $without-leases, $with-leases]]
    steps:
      - &finish-upgrade { faults: [restart: { node: all, set: $new, apart: 1E + 500ms }] }

  # A new node restarts beside old ones, and each version must then catch up from the other.
  - name: mixed-versions
    needs: [upgrade, peers]
    needs-first-step: true
    choose: { begins-old: [true], snapshots: [true], warm-up: [3s] }
    steps:
      - faults: [restart: { node: $follower, set: $new }]
      - faults: [kill: { node: source, for: $lag + 1s }]
      - needs: [failover]
        faults:
          - partition: { isolate: other-follower, scope: $peers, action: $hold, for: 600ms }
          - kill: { node: leader, at: 400ms, for: 2E + $lag }
      - faults: [partition: { isolate: $follower, scope: $peers, action: $hold, for: 1E + 1s }]
      - faults: [kill: { node: all, for: 200ms }]
      - *finish-upgrade

  - name: rollback
    needs: [rollback]
    needs-first-step: true
    choose: { begins-old: [true], snapshots: [true], warm-up: [2s], rest: [1E + 3s] }
    steps:
      - *finish-upgrade
      - faults: [restart: { node: all, set: $old, apart: 1E + 500ms }]

  # The next tests are for applications. Each has one kind of fault, because a second kind can cure what the first
  # broke. For example, killing a worker would also replace the connection that it is stuck on.
  - name: restart
    for-each: dependency
    steps:
      - faults: [kill: { node: $it, for: 500ms }]

  # Clients often retry for a few seconds, and then give up for good.
  - name: outage
    for-each: dependency
    steps:
      - faults: [kill: { node: $it, for: 10s }]
    otherwise: [partition: { isolate: $it, scope: clients, action: reject, for: 10s }]

  # Some databases wait for an operator. For the others, the promotion is a second, planned failover.
  - name: failover
    for-each: replicated-service
    any-of: kill
    choose: { leader-dies: [{ node: $its-leader, until: { other-leader: true }, at-most: 30s }] }
    steps:
      - faults: [kill: $leader-dies, promote: { node: $its-follower, at: 6s, for: 5s }]
    otherwise: [kill: $leader-dies]

  # The leader hangs, and its connections stay silent for good, as if it had never come back.
  - name: hang
    for-each: replicated-service
    any-of: pause
    steps:
      - faults:
          - pause: { node: $its-leader, for: 10s }
          - half-open: { node: source, scope: clients, at: 9500ms, for: 1s }

  # Each fault hits a kind of request that no earlier one has hit. An application that starts over after each error
  # takes a while to reach its last kind.
  - name: lost-reply
    for-each: server
    choose:
      duration: [35s]
      request: &request [{ node: source, scope: clients, trigger: { event: request, node: $server } }]
    faults: [reset: { ...: $request, at: 1s, every: 500ms, for: 10ms }]

  - name: late-reply
    for-each: server
    choose: { duration: [22s], request: *request }
    faults: [delay: { ...: $request, at: 1s, by: 2s, direction: outbound, every: 3s, for: 2500ms }]

  # The connection dies without a sound, so only a timeout or a keepalive can end the wait.
  - name: silence
    for-each: server
    choose: { duration: [15s], request: *request }
    faults: [half-open: { ...: $request, at: 1s, every: 2s, for: 100ms }]

  - name: kill
    for-each: worker
    steps:
      - faults: [kill: { node: $it, for: 500ms }]

  - name: stop
    for-each: node
    steps:
      - faults: [stop: { node: $it, for: 500ms }]

  # The pause outlasts most leases.
  - name: pause
    for-each: worker
    steps:
      - faults: [pause: { node: $it, for: 12s }]

  # The heart of the suite; see ../plans/walk.rs. Slow links leave messages in flight at each change. A coordinator may
  # accept fewer majorities than a quorum would, so we then don't require progress.
  - name: walk
    needs: [store, minority]
    progress: [no-services]
    any-of: partition
    size: large
    choose:
      workloads: [2]
      clients: [24]
      timeout: [0.5E + 300ms]
      snapshots: [true, false]
      rest: [0.3E]
    steps:
      - faults: [delay: { node: all, scope: $peers, by: 30ms, until: { trigger: { event: fault-healed, label: last-cut } } }]
        walk: 16
      - walk: 3
      # Even a write that every node has acknowledged may still be in a buffer.
      - needs: [history]
        faults: [kill: { node: all, trigger: { event: acknowledged-write, nth: 5 }, at-most: $patience, for: 10ms }]

  # The leader is cut off with entries that only it has. Its successor is cut off when it is elected, or when it
  # acknowledges its first write. The voter restarts, and the first leader returns. Snapshots are off, because they would
  # replace a diverged log.
  - name: short-reign
    needs: [store, minority, failover-by-cut]
    any-of: partition
    choose:
      workloads: [2]
      clients: [24]
      rate: [2R]
      timeout: [0.5E + 300ms]
      snapshots: [false]
      rest: [0.3E]
      first-write: [{ after: [{ event: became-leader }], event: acknowledged-write, node: leader }]
      slow: [{ delay: { node: all, scope: $peers, by: 30ms, until: { trigger: { event: fault-healed, label: successor } } } }]
      depose:
        - - partition: { isolate: leader, scope: $peers, action: reject, when: $serving, at-most: $patience, for: 0.6E }
          - kill: { node: source, at: 0.4E, until: { trigger: { event: fault-active, label: voter } } }
      successor: [{ isolate: source, scope: $peers, action: reject, label: successor, until: { other-leader: true }, at-most: 6E + 3s }]
      voter: [{ kill: { node: other-follower, label: voter, for: 10ms } }]
    steps:
      - repeat: 3
        faults: [$slow, $depose, partition: { ...: $successor, trigger: { event: became-leader } }, $voter]
      - repeat: 3
        needs: [history]
        faults: [$slow, $depose, partition: { ...: $successor, trigger: $first-write }, $voter]
      # The leader still receives forwarded writes, so its log grows longer than its successor's.
      - repeat: 2
        needs: [history]
        faults:
          - $slow
          - partition: { isolate: leader, scope: $peers, direction: outbound, action: $hold, when: $serving, at-most: $patience, until: { other-leader: true } }
          - kill: { node: source, at: 0.5E, until: { trigger: { event: fault-active, label: voter } } }
          - partition: { ...: $successor, trigger: $first-write }
          - $voter
      # A deposed leader loses power while it replaces the entries that only it has.
      - needs: [history, file-calls]
        faults:
          - partition: { isolate: leader, scope: $peers, action: reject, label: deposed, when: $serving, at-most: $patience, for: 2E + 300ms }
          - power-failure:
              node: source
              trigger: { after: [{ event: fault-healed, label: deposed }], event: file-write, match: $log-files, node: source, nth: 1..3 }
              at-most: 6E + 3s
              for: 10ms
              down: 10ms

  # The next four tests go through the same transitions. Here nothing disturbs them, so the clients that wait at a node
  # see what a transition does to its memory.
  - name: transitions
    size: any
    choose: &transitions { snapshots: [true], spare: [$has-spare], rate: [2R], warm-up: [2s] }
    at-each-transition: []

  - name: transitions-crash
    size: any
    choose: *transitions
    at-each-transition: [kill: { node: $subject, ...: $during, for: 10ms }]

  - name: transitions-partition
    needs: [peers]
    choose: *transitions
    at-each-transition: [partition: { isolate: $cut, scope: $peers, action: $hold, ...: $during, for: 2E + 500ms }]

  # The load is held until the restart, so that no later snapshot covers the damage.
  - name: transitions-restart
    choose: *transitions
    at-each-transition:
      - partition: { isolate: all, scope: clients, action: reject, ...: $begins, until: { trigger: { event: fault-healed, label: restart } } }
      - kill: { node: $subject, label: restart, ...: $after, for: 10ms }

  # An isolated node may take seconds to give up on the others, and only then respond from its own copy. The partition
  # outlasts two waits of 5 s, because a read that was sent when it began may legitimately return the old value. The
  # rate is low, so that the requests lost in the failover don't block all the clients on the majority side.
  - name: long-partition
    needs: [store]
    progress: []
    choose: { clients: [48], rate: [0.3R], timeout: [1E + 8s], if-possible: [[$without-leases, $with-leases]] }
    steps:
      - faults: [partition: { isolate: $leader, scope: $widest-scope, action: $hold, for: 1E + 11s }]
    otherwise: [partition: { isolate: $follower, scope: $widest-scope, action: $hold, for: 1E + 11s }]

  # The leader is cut off, and the others are paused until their timers have run out. They then campaign at the same
  # moment, over slow links.
  - name: split-vote
    needs: [store, minority, failover-by-cut]
    any-of: pause
    choose: { workloads: [2], clients: [24], timeout: [0.5E + 300ms], rest: [0.3E] }
    steps:
      - repeat: 5
        faults:
          - partition: { isolate: leader, scope: $peers, action: $hold, when: $serving, at-most: $patience, for: 3.5E }
          - delay: { node: all, scope: $peers, by: 0.25E, for: 3.5E }
          - pause: { node: all, at: 0.2E, for: 1.5E }

  # One follower is cut off, so only the other confirms writes. That one crashes in the middle of a write, the leader
  # dies, and the two followers must elect one of themselves.
  - name: sole-witness
    needs: [store, minority, failover]
    any-of: kill
    choose:
      workloads: [2]
      clients: [24]
      timeout: [0.5E + 300ms]
      snapshots: [true]
      rest: [0.3E]
      lagging:
        - partition: { isolate: follower, scope: $peers, action: reject, when: $serving, until: { trigger: { event: fault-active, label: leader } } }
      mid-write: [{ node: source, at: 0.5E + 200ms, trigger: { event: file-write, node: follower, delay: 100ms }, at-most: 1E + 1s }]
      timed: [{ node: follower, at: 0.5E + 300ms }]
      leader-dies: [{ kill: { node: leader, label: leader, at: 60ms, until: { other-leader: true }, at-most: 6E + 3s } }]
      until-restarted: [{ until: { trigger: { event: fault-active, label: last, delay: 800ms } } }]
    steps:
      - { repeat: 3, needs: [file-calls], faults: [$lagging, kill: { ...: $mid-write, for: 0.4E }, $leader-dies] }
      - { repeat: 2, needs: [file-calls], faults: [$lagging, power-failure: { ...: $mid-write, for: 10ms, down: 100ms }, $leader-dies] }
      # Before Linux 5.19, and in containers, we can't hold a write.
      - { repeat: 3, needs: [no-file-calls], faults: [$lagging, kill: { ...: $timed, for: 0.4E }, $leader-dies] }
      - { repeat: 2, needs: [no-file-calls], faults: [$lagging, power-failure: { ...: $timed, for: 10ms, down: 100ms }, $leader-dies] }
      # The witness restarts again and again, while the requests that it has forwarded wait for the leader's disk.
      - faults:
          - partition: { isolate: follower, scope: $peers, action: $hold, when: $serving, ...: $until-restarted }
          - disk-slow: { node: leader, by: 400ms, ...: $until-restarted }
          - kill: { node: follower, at: 200ms, for: 1ms }
          - kill: { node: source, at: 400ms, for: 1ms }
          - kill: { node: source, at: 500ms, for: 1ms }
          - kill: { node: source, at: 600ms, for: 1ms }
          - kill: { node: source, at: 700ms, for: 1ms, label: last }

  # A follower catches up over a slow link. It is stopped midway, and the next time it loses its leader. The third time,
  # its connections are reset after more and more bytes, while slow commits keep writes in flight. It then restarts
  # while the load is held, before new writes can cover a gap.
  - name: interrupted-catch-up
    needs: [store, peers]
    uses: connections
    any-of: reset
    choose:
      workloads: [2]
      clients: [36]
      rate: [2R]
      timeout: [1E + 1s]
      snapshots: [true]
      until-done: [{ until: { trigger: { event: fault-active, label: done } } }]
      returns:
        - - partition: { isolate: $follower, scope: $peers, action: reject, for: 1500ms }
          - bandwidth: { node: source, direction: inbound, limit: 150kB, at: 1400ms, ...: $until-done }
      midway: [{ label: done, trigger: { event: byte-received, node: source, nth: 6000 }, at-most: 2E + 2s }]
      rest: [500ms]
    steps:
      - faults: [$returns, stop: { node: source, ...: $midway, for: 10ms }]
      - needs: [failover]
        faults: [$returns, kill: { node: leader, ...: $midway, for: 1E }]
      - faults:
          - partition: { isolate: $follower, scope: $peers, action: reject, for: $lag + 1s }
          - bandwidth: { node: source, direction: inbound, limit: 150kB, at: $lag + 500ms, ...: $until-done }
          - delay: { node: all, scope: $peers, by: 40ms, ...: $until-done }
          # The follower may take a while to be let back in.
          - reset: { node: source, trigger: { event: byte-received, node: source, nth: 1500 }, at-most: 4E + 20s, for: 10ms }
          - reset: { node: source, trigger: { event: byte-received, node: source, nth: $every-size }, at-most: 1E + 800ms, for: 10ms }
          - partition: { isolate: all, scope: clients, action: reject, label: done, until: { trigger: { event: fault-healed, label: restart } } }
          - stop: { node: source, label: restart, at: 1E + 500ms, for: 10ms }

  # A follower misses writes and deletes. Clients may only see what it got wrong once it leads, so the third step
  # leaves it as the only possible successor. A deposed leader then needs a snapshot, while its clients still wait for
  # writes that the others have committed.
  - name: catch-up
    needs: [store]
    choose:
      if-possible: *deletes-first
      clients: [48]
      rate: [1.5R]
      timeout: [$lag + 3E + 2s]
      snapshots: [true]
      warm-up: [2s]
    steps:
      - faults: [partition: { isolate: $follower, scope: $peers, action: reject, for: 1E + 2500ms }]
      - faults: [kill: { node: $follower, for: $lag + 1s }, $drop-old-entries]
      - needs: [failover]
        faults:
          - partition: { isolate: other-follower, scope: $peers, action: $hold, for: 600ms }
          - kill: { node: leader, at: 400ms, for: 1.5E + 500ms }
      - needs: [history, snapshots, failover-by-cut, minority]
        faults:
          - delay: { node: leader, scope: $peers, direction: inbound, by: 200ms, for: 800ms }
          - partition: { isolate: source, scope: $peers, action: reject, at: 400ms, for: $lag + 2E + 1s }

  # Many stores resolve a peer's name only once.
  - name: new-address
    needs: [store, peers, host-names]
    choose: { workloads: [3] }
    steps:
      - faults: [restart: { node: $follower, new-address: true }]
      - faults: [restart: { node: all, new-address: true, apart: 1E + 500ms }]

  # The removed node returns for a while. Once the leader is gone too, the cluster depends on the new member. An isolated
  # leader is then asked to remove all others at once, which it must refuse. The cluster ends at its smallest size,
  # where the audit restarts it and reads before it writes.
  - name: replace-member
    is: [membership]
    needs: [peers, history]
    needs-first-step: true
    any-of: membership
    size: large
    choose: { workloads: [3], spare: [true], snapshots: [true], warm-up: [2s] }
    steps:
      - faults: [membership: { change: replace, node: $follower, for: 4E + 20s }]
      - faults: [membership: { change: return, node: source, for: 2E + 1s }]
      - needs: [failover]
        faults: [kill: { node: leader, for: 1.5E + 500ms }]
      - needs: [failover-by-cut, minority]
        faults:
          - partition: { isolate: leader, scope: $peers, action: $hold, for: 3E + 1s }
          - membership: { change: abandon, node: source, for: 2E }
      - needs: [known-leader]
        faults: [membership: { change: remove, node: $each-surplus, for: 4E + 20s }]

  # A follower misses more bytes than fit into one message, and each task rewrites large records. Those are also the
  # ones that a power failure tears.
  - name: large-values
    needs: [store, history, large-values]
    any-of: kill
    choose: { workloads: [2], large-values: [true], timeout: [1E + 1s] }
    steps:
      - needs: [peers]
        faults: [kill: { node: $follower, until: { acknowledged: 35 }, at-most: 4E + 6s }]
      - faults: [task: { name: $each-task, node: $leader, for: 6E + 8s }]
      - faults: [kill: { node: $leader, for: 1.5E }]
      - faults: [disk-torn: { node: all, when: $serving, for: 300ms, down: 50ms }]

  # The requests of a whole second are held back, and then arrive as fast as the store takes them. That fills its batches,
  # pipelines and queues, and a fault hits before they have drained.
  - name: bursts
    size: any
    needs: [store, history]
    any-of: partition
    choose:
      workloads: [2]
      clients: [60]
      rate: [2.5R]
      timeout: [1E + 1500ms]
      rest: [0.3E]
      burst: [{ partition: { isolate: all, scope: clients, action: $hold, label: held, when: $serving, at-most: $patience, for: 1s } }]
      midway: [{ trigger: { after: [{ event: fault-healed, label: held }], event: acknowledged-write, nth: 15 }, at-most: 4E + 5s }]
    steps:
      - faults: [$burst, kill: { node: $leader, ...: $midway, for: 10ms }]
      - needs: [peers]
        faults: [$burst, partition: { isolate: $leader, scope: $peers, action: reject, ...: $midway, for: 1.5E }]
      - faults: [$burst, power-failure: { node: all, ...: $midway, for: 10ms, down: 10ms }]

  # An isolated leader's clock is as slow as the target allows, so its lease lasts longest. Followers that lose their
  # connection may campaign as early as they can.
  - name: slow-clock
    needs: [store, minority, failover-by-cut, drift]
    any-of: clock-drift
    choose:
      if-possible: [[register: { keys: 1, reads: 85, compare-and-sets: 0 }]]
      clients: [60]
      rate: [4R]
      timeout: [0.4E]
      rest: [0.5E]
    steps:
      - repeat: 3
        faults:
          - clock-drift: { node: leader, rate: $slowest-clock, when: $serving, at-most: $patience, for: 2.5E + 200ms }
          - partition: { isolate: source, scope: $peers, action: $hold, at: 200ms, for: 2.5E }
          - reset: { node: source, scope: $peers, for: 50ms }

  # A node may only read its clock when it starts or takes over, so those happen under wrong clocks too.
  - name: clock-skew
    is: [clock-jump]
    uses: wall-clock
    any-of: clock-jump
    choose: { if-possible: [[$without-leases]], workloads: [4] }
    steps:
      - needs: [store, peers]
        faults:
          - partition: { isolate: $leader, scope: $widest-scope, action: $hold, for: 2E + 1s }
          - clock-jump: { node: source, by: 3E + 10s, to: back, for: 2E + 1s }
      - faults: [clock-jump: { node: $leader, by: 3E + 10s, to: ahead, for: 1s }]
      - needs: [store]
        faults:
          - clock-jump: { node: $every-node, by: 3E + 10s, to: back, for: 2E + 2s }
          - kill: { node: $leader, at: 200ms, for: 1.5E }

  # A power failure can only tear a record that spans several sectors, and a single failure seldom hits one.
  - name: torn-writes
    is: [disk-torn]
    any-of: disk-torn
    choose: { workloads: [3], clients: [36], snapshots: [true], warm-up: [500ms] }
    steps:
      - repeat: 4
        faults: [disk-torn: { node: all, when: $serving, for: 300ms, down: 50ms }]
    otherwise: [disk-torn: { node: $follower, for: 300ms }]

  # Bytes are in flight on slow links when their connections break, again and again.
  - name: broken-links
    size: any
    needs: [store]
    is: [delay, reset, packet]
    choose: { clients: [36] }
    steps:
      - needs: [connections]
        faults:
          - delay: { node: all, scope: $peers, by: 40ms, spread: 40ms, for: 5s }
          - reset: { node: $leader, scope: $widest-scope, again: 300ms, at: 1s, for: 4s }
      - needs: [peer-links]
        faults:
          - delay: { node: all, scope: $peers, by: 20ms, spread: 20ms, for: 1E + 1500ms }
          - packet: { node: all, loss: 10%, duplicate: 10%, for: 1E + 1500ms }
    otherwise: [reset: { node: $follower, scope: $peers, again: 300ms, for: 4s }]

  # A store that opens its log with O_DSYNC never syncs, and one that maps its log never calls write(2).
  - name: disk-errors
    size: any
    is: [disk-error]
    uses: disks
    any-of: disk-error
    choose: { workloads: [3], clients: [60], rate: [2R], snapshots: [true] }
    steps:
      - needs: [peers]
        faults: [disk-error: { node: $follower, on: writes, for: 500ms }]
      - faults: [disk-error: { node: $leader, on: syncs, for: 1s }]
      # A failed sync only leaves a hole if no later write shares its pages, so we let writes pile up first. The power
      # then fails before a checkpoint can cover the hole.
      - repeat: 2
        faults:
          - disk-slow: { node: $leader, by: 300ms, for: 700ms }
          - disk-error: { node: source, on: syncs, label: error, at: 500ms, for: 500ms }
          - power-failure: { node: source, trigger: { event: fault-healed, label: error, delay: 700ms }, for: 100ms }
      - faults: [disk-error: { node: $leader, on: writes, for: 1s }]
      # The user's commands may write only now and then.
      - needs: [commands]
        faults: [disk-error: { node: $leader, on: writes, for: 6s }]
    otherwise: [disk-error: { node: $follower, on: writes, for: 1s }]

  # The followers' responses take longer and longer to reach the leader. Then its own messages are lost, but the old
  # responses keep arriving after the others have elected a new leader.
  - name: late-responses
    needs: [store, minority, failover-by-cut]
    choose: { workloads: [1], clients: [60], rate: [20/E], timeout: [2.5E] }
    steps:
      - faults:
          - delay: { node: leader, scope: $peers, direction: inbound, by: 2E + 3s, ramp: 2E + 2s, for: 5E + 6s }
          - partition: { isolate: source, scope: $peers, direction: outbound, action: $hold, at: 3E + 3s, for: 2E + 3s }

  # The leader first can't receive, and later can't send.
  # An asynchronous replica may send nothing to its leader, so the first cut can be without effect. The rest lets a lease
  # expire at the deposed leader, although its holder renews it elsewhere. The tasks then run there and at a follower,
  # either of which may refuse them.
  - name: one-way-partition
    size: any
    needs: [store]
    needs-first-step: true
    any-of: partition
    choose: { timeout: [3E], if-possible: *locks-first, rest: [1E + 1500ms] }
    steps:
      - faults: [partition: { isolate: $leader, scope: $peers, direction: inbound, action: $hold, for: 2E + 1s }]
      - faults: [partition: { isolate: $leader, scope: $peers, direction: outbound, action: $hold, for: 2E + 1s }]
      - needs: [tasks, failover-by-cut]
        faults: [task: { name: $each-task, node: source, at: 500ms, for: 2s }]
      - needs: [tasks, known-leader, peers]
        faults: [task: { name: $each-task, node: other-follower, at: 100ms, for: 2s }]
    otherwise: [partition: { isolate: $follower, scope: $peers, direction: outbound, action: $hold, for: 2E + 1s }]

  - name: power-failure
    size: any
    choose: { warm-up: [2s], snapshots: [true] }
    steps:
      - faults: [power-failure: { node: all, for: 500ms }]
      - faults: [power-failure: { node: $leader, for: 500ms }]
    otherwise: [power-failure: { node: $follower, for: 500ms }]

  # Requests wait in the paused leader's sockets, and it serves them when it resumes. Retries go to its successor.
  - name: pause
    size: any
    needs: [store]
    choose: { clients: [36], timeout: [1E + 1s], if-possible: [[$registers, $with-leases, $retries, $without-leases]] }
    steps:
      - faults: [pause: { node: $leader, for: 0.5E + 200ms }]
      - faults: [pause: { node: $each, for: 2E + 1s }]
    otherwise: [pause: { node: $follower, for: 2E + 1s }]

  # One node still reaches both sides. If it happens to be the leader, there may be no traffic to cut.
  - name: partial-partition
    needs: [store]
    any-of: partition
    choose: { workloads: [3] }
    steps:
      - faults: [partition: { bridge: $follower, action: reject, for: 3E + 1s }]
      - needs: [no-known-leader]
        faults: [partition: { bridge: n1, action: reject, for: 3E + 1s }]

  # The node restarts before a later snapshot can replace the damaged one. The leader then loses power just after a
  # snapshot of its own.
  - name: snapshot-errors
    is: [io-error]
    needs: [snapshot-files]
    uses: disks
    any-of: syscall
    choose:
      workloads: [2]
      clients: [24]
      timeout: [0.5E + 300ms]
      snapshots: [true]
      rest: [0.3E]
      rate: [2R]
      restart: [{ kill: { node: source, at: 300ms, for: 10ms } }]
    steps:
      - faults: [syscall: { error: EIO, trigger: { event: file-write, match: $snapshot-files }, at-most: $lag + 3s, for: 100ms }, $restart]
      - faults: [syscall: { error: EIO, trigger: { event: file-sync, match: $snapshot-files }, at-most: $lag + 3s, for: 100ms }, $restart]
      - faults: [syscall: { error: EIO, trigger: { event: file-rename, match: $snapshot-files }, at-most: $lag + 1s, for: 100ms }, $restart]
      - repeat: 2
        needs: [history, file-calls]
        faults:
          - power-failure:
              node: $leader
              trigger: { after: [{ event: file-write, match: $snapshot-files, node: $leader }], event: acknowledged-write, nth: 1..4 }
              at-most: $lag + 3s
              for: 10ms
              down: 10ms

  # Nothing restarts afterwards, because that would cure a leader that is stuck in the transfer.
  - name: failed-transfer
    is: [promote]
    needs: [store, minority, promote, failover]
    any-of: partition
    choose: { workloads: [2] }
    steps:
      - faults:
          - partition: { isolate: follower, scope: $peers, action: $hold, for: 2E + 1s }
          - promote: { node: source, at: 300ms, for: 2E }

  - name: restore
    needs: [history]
    choose: { if-possible: [[$without-leases]], warm-up: [2s] }
    steps:
      - faults: [restore: { node: $leader }]

  # One short run is recorded, and the store then recovers from its crash images for this long, or for up
  # to three times as long while the other tests keep the machine busy.
  - name: crash-images
    is: [crash-images]
    images: 20s
