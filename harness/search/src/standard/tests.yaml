# The standard suite, most important test first. ../plans/parts.yaml explains the notation; for example, 2E is twice
# the measured failover time or, for a store without a failover, twice the time that its replicas take to converge.
#
# A test is a list of steps. Each step starts shortly after the previous step's first fault is healed. Within a step,
# `at` counts from that step's first fault. We leave out the steps that the target doesn't support or guarantee.
#
#   is          the search's names for the test's faults. A guarantee's `skip` accepts them too.
#   measures    what the later tests learn from this one
#   uses        a resource without which the faults can't affect a store
#   any-of      a kind of fault that only has to take effect once, because it may find nothing to act on
#   otherwise   the faults to use if the guarantee excepts every step, as it may for the leader
#   images      how long to test crash images, instead of running any steps
#   needs       what the store must have for a test or a step to make sense
#   for-each    a kind of process; see ../application.rs. Each one gets a copy of the test, such as `db-outage`.
#   needs-first-step    whether the rest of the test is pointless without its first step
#
#   $leader, $follower    those roles, or n1 and n2 if the store reports no leader
#   $each                 the leader. If the store reports none, the step is repeated for each node.
#   $it                   the process that a copy is for. $its-leader, $its-follower and $server refer to it too.
#   $every-node           the fault is copied for each node, so that each copy has its own evidence
#   $until-failover       until another node leads or, if the store reports no leader, until writes go on
#   $peers                the links between nodes, or the links to services if the nodes use no others
#   $hold                 a cut after which TCP resumes at once, if the network can do that

choose:
  workload: [null]
  if-possible: [[$without-leases, $with-leases]]
  clients: [18]
  rate: [1R]
  timeout: [1E + 500ms]
  duration: [30E + 90s]
  snapshots: [false]
  begins-old: [false]
  upgrade: [null]

tests:
  - name: nothing-breaks
    measures: baseline
    choose: { duration: [2s], timeout: [2s], rate: [2R], stop: [at-end] }

  # The second kill is usually too short for a failover.
  - name: kill
    needs: [store]
    measures: { failover: kill }
    steps:
      - faults: [kill: { node: $each, ...: $until-failover }]
      - faults: [kill: { node: $leader, for: 200ms }]
    otherwise: [kill: { node: $follower, for: 2s }]

  # The new leader is cut off too, so that one slow election doesn't make all later tests longer.
  - name: partition
    needs: [store]
    measures: { failover: cut }
    # Locks can't run beside lists, and matter more here.
    choose: { timeout: [3s], if-possible: &locks-first [[$registers, $with-leases, $without-leases]] }
    steps:
      - needs: [known-leader]
        faults:
          - partition: { isolate: leader, scope: $peers, ...: $until-failover }
          - partition: { isolate: source, scope: $peers, at: $warm-up, trigger: { event: became-leader, delay: 1500ms }, ...: $until-failover }
      - needs: [no-known-leader]
        faults: [partition: { isolate: $each, scope: $widest-scope, ...: $until-failover }]
    otherwise: [partition: { isolate: $follower, scope: $peers, for: 3s }]

  # This only runs if no node took over in the last two tests.
  - name: manual-failover
    needs: [store]
    measures: { failover: promotion }
    steps:
      - needs: [known-leader]
        faults:
          - kill: { node: leader, ...: $until-failover }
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

  # Each fault hits a kind of request that no earlier one has hit. An application that starts over after each error
  # takes a while to reach its last kind.
  - name: lost-reply
    for-each: server
    choose:
      duration: [35s]
      request: &request [{ node: source, scope: clients, trigger: { event: request, node: $server } }]
    steps:
      - faults: [reset: { ...: $request, every: 500ms, for: 10ms }]

  - name: late-reply
    for-each: server
    choose: { duration: [22s], request: *request }
    steps:
      - faults: [delay: { ...: $request, by: 2s, direction: outbound, every: 3s, for: 2500ms }]

  # The connection dies without a sound, so only a timeout or a keepalive can end the wait.
  - name: silence
    for-each: server
    choose: { duration: [15s], request: *request }
    steps:
      - faults: [half-open: { ...: $request, every: 2s, for: 100ms }]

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

  # An isolated node may take seconds to give up on the others, and only then respond from its own copy. The partition
  # outlasts two waits of 5 s, because a read that was sent when it began may legitimately return the old value. The
  # rate is low, so that the requests lost in the failover don't block all the clients on the majority side.
  - name: long-partition
    needs: [store]
    choose: { clients: [48], rate: [0.3R], timeout: [1E + 8s] }
    steps:
      - faults: [partition: { isolate: $leader, scope: $widest-scope, action: $hold, for: 1E + 11s }]
    otherwise: [partition: { isolate: $follower, scope: $widest-scope, action: $hold, for: 1E + 11s }]

  # The leader first can't receive, and later can't send.
  - name: one-way-partition
    needs: [store]
    choose: { timeout: [3E] }
    steps:
      - faults: [partition: { isolate: $leader, scope: $peers, direction: inbound, action: $hold, for: 2E + 1s }]
      - faults: [partition: { isolate: $leader, scope: $peers, direction: outbound, action: $hold, for: 2E + 1s }]
    otherwise: [partition: { isolate: $follower, scope: $peers, direction: outbound, action: $hold, for: 2E + 1s }]

  # One node still reaches both sides. If it happens to be the leader, there may be no traffic to cut.
  - name: partial-partition
    needs: [store]
    any-of: partition
    steps:
      - faults: [partition: { bridge: $follower, action: reject, for: 3E + 1s }]
      - needs: [no-known-leader]
        faults: [partition: { bridge: n1, action: reject, for: 3E + 1s }]

  - name: power-failure
    choose: { warm-up: [2s] }
    steps:
      - faults: [power-failure: { node: all, for: 500ms }]
      - faults: [power-failure: { node: $leader, for: 500ms }]
    otherwise: [power-failure: { node: $follower, for: 500ms }]

  # A power failure can only tear a record that spans several sectors, and a single failure seldom hits one.
  - name: torn-writes
    is: [disk-torn]
    any-of: disk-torn
    choose: { clients: [36], duration: [7E + 7s] }
    steps:
      - faults: [disk-torn: { node: all, every: 2E + 1500ms, for: 300ms, down: 50ms }]
    otherwise: [disk-torn: { node: $follower, for: 300ms }]

  # Requests wait in the paused leader's sockets, and it serves them when it resumes.
  - name: pause
    needs: [store]
    choose: { clients: [36], timeout: [1E + 1s], if-possible: *locks-first }
    steps:
      - faults: [pause: { node: $leader, for: 0.5E + 200ms }]
      - faults: [pause: { node: $each, for: 2E + 1s }]
    otherwise: [pause: { node: $follower, for: 2E + 1s }]

  # A follower misses writes and deletes. Clients may only see what it got wrong once it leads, so the last step
  # leaves it as the only possible successor.
  - name: catch-up
    needs: [store]
    choose:
      if-possible: *deletes-first
      rate: [1.5R]
      snapshots: [true]
      warm-up: [2s]
    steps:
      - faults: [partition: { isolate: $follower, scope: $peers, action: reject, for: 1E + 2500ms }]
      - faults: [kill: { node: $follower, for: $lag + 1s }, $drop-old-entries]
      - needs: [failover]
        faults:
          - partition: { isolate: other-follower, scope: $peers, action: $hold, for: 600ms }
          - kill: { node: leader, at: 400ms, for: 1.5E + 500ms }

  # The leader dies while one follower is behind, and later while all of them are.
  - name: lagging-failover
    needs: [store]
    steps:
      - faults:
          - partition: { isolate: $follower, scope: $peers, action: $hold, for: 1E + 1200ms }
          - kill: { node: $leader, at: 1E + 1s, for: 1E + 500ms }
      - faults:
          - partition: { isolate: $leader, scope: $peers, action: $hold, for: 2E + 1500ms }
          - kill: { node: source, at: 1E + 1s, for: 1.5E + 1s }

  # Once the leader is gone too, the cluster depends on the new member.
  - name: replace-member
    is: [membership]
    needs: [peers, history]
    needs-first-step: true
    choose: { spare: [true], snapshots: [true], warm-up: [2s] }
    steps:
      - faults: [membership: { change: replace, node: $follower, for: 4E + 20s }]
      - needs: [failover]
        faults: [kill: { node: leader, for: 1.5E + 500ms }]

  - name: restore
    needs: [history]
    choose: { if-possible: [[$without-leases]], warm-up: [2s] }
    steps:
      - faults: [restore: { node: $leader }]

  - name: slow-links
    needs: [store]
    is: [delay, packet]
    choose: { clients: [36] }
    steps:
      - faults: [delay: { node: all, scope: $peers, by: 40ms, spread: 40ms, for: 1E + 2500ms }]
      - faults: [packet: { node: all, loss: 10%, duplicate: 10%, for: 1E + 1500ms }]
    otherwise: [delay: { node: $follower, scope: $peers, by: 40ms, spread: 40ms, for: 1E + 2500ms }]

  # Bytes are in flight on slow links when their connections break, again and again.
  - name: broken-links
    needs: [store]
    is: [reset]
    uses: connections
    steps:
      - faults:
          - delay: { node: all, scope: $peers, by: 30ms, spread: 20ms, for: 4s }
          - reset: { node: $leader, scope: $widest-scope, again: 300ms, for: 4s }
    otherwise: [reset: { node: $follower, scope: $peers, again: 300ms, for: 4s }]

  # A store that opens its log with O_DSYNC never syncs, and one that maps its log never calls write(2).
  - name: disk-errors
    is: [disk-error]
    uses: disks
    any-of: disk-error
    steps:
      - faults: [disk-error: { node: $leader, on: syncs, for: 1s }]
      - faults: [disk-error: { node: $leader, on: writes, for: 1s }]
      # The user's commands may write only now and then.
      - needs: [commands]
        faults: [disk-error: { node: $leader, on: writes, for: 6s }]
    otherwise: [disk-error: { node: $follower, on: writes, for: 1s }]

  # A node may only read its clock when it starts or takes over, so those happen under wrong clocks too.
  - name: clock-skew
    is: [clock-jump]
    uses: wall-clock
    any-of: clock-jump
    choose: { if-possible: [[$without-leases]] }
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

  # One short run is recorded, and the store then recovers from its crash images for this long.
  - name: crash-images
    is: [crash-point]
    images: 20s
