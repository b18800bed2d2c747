# The shapes of plans. parts.yaml explains the notation. Every shape draws a guarantee, a workload and a cluster size,
# and one part from each dimension under its `parts`.
#
# We write out a whole schedule only where the exact order of the faults matters. Those schedules cut links with
# `stall`, because after any other cut, TCP would not yet have recovered when the next step begins.

parts:
  shape:
    - name: composed
      weight: 45
      parts: &all [state, fault, victim, aftermath]

    # Simple plans find most bugs.
    - name: single-fault
      weight: 50
      parts: [state, fault, victim]
      only: { state: [fresh], size: [usual-size, 1-node] }
      choose: { clients: [12], rate: [0.6R] }

    # If one node loses data, the others hide the loss, unless that node becomes the leader. That takes a particular
    # state, fault and aftermath, which would too seldom be drawn together by chance.
    - name: succession
      weight: 14
      parts: *all
      only: { state: [lagging-follower], fault: [crash], aftermath: [victim-leads] }

    # A run that we record, to cut crash images from it. Its faults are a random tour; see chores.rs.
    - name: crash-images
      weight: 0
      only: { workload: [deletes, registers, set, append, log, siblings, queue], size: [usual-size, 1-node] }
      choose: { clients: [6], rate: [2R], keys: [4], snapshots: [true], outages: [true], begins-old: [false], timeout: [1s], duration: [4m] }

    # Many transactions wait for each other and for the replicas, while we pause the leader's processes at random.
    # That reorders steps which usually follow each other within microseconds.
    - name: contention
      weight: 35
      only: { workload: [transactions] }
      choose:
        clients: [32, 60]
        rate: [7R]
        timeout: [3s]
        duration: [10s]
        stop: [at-end]
        jitter: [null, $both, $both, $both, $both, $both]
        both:
          - - slow: { node: leader, processes: 20%, stopped: 100ms..300ms, running: 5ms, for: 9s }
            - partition: { isolate: leader, direction: inbound, action: stall, flap: { cut: 40ms..120ms, healed: 10ms }, for: 9s }
      faults: [$jitter]

    # Many faults on one cluster, whose log, files and memory grow meanwhile.
    - name: long
      weight: 6
      only: { size: [usual-size] }
      choose:
        duration: [12E + 40s]
        stop: [at-end]
        rate: [0.7R]
        large-values: [false, true]
        mix:
          - pause: 1E + 500ms
            at-most: 100
            faults:
              - kill: { node: random, for: 100ms, weight: 3 }
              - kill: { node: leader, for: 2E, weight: 3 }
              - kill: { node: follower, for: 1E }
              - kill: { node: all, for: 100ms }
              - power-failure: { node: random, for: 150ms, weight: 2 }
              - pause: { node: random, for: 2E, weight: 2 }
              - partition: { isolate: leader, scope: $scope, for: 2.5E, weight: 2 }
              - partition: { halves: random, action: reject, for: 2E, weight: 2 }
              - reset: { node: all, for: 100ms }

    # A power failure can only tear a record that spans several sectors, and a single failure seldom hits one. So we
    # first slow the disks down, which leaves large batches to write. The power failures start when the slowdown ends.
    # They come in quick succession, so they also hit nodes that are still starting.
    - name: repeated-torn-writes
      weight: 5
      only: { workload: [lasting], size: [usual-size] }
      choose:
        clients: [60]
        rate: [2R]
        duration: [9s]
        stop: [at-end]
        mix: [{ pause: 150ms, at-most: 100, faults: [{ disk-torn: { node: random, for: 200ms, down: 50ms } }] }]
      faults: [{ disk-slow: { node: all, by: 80ms, at: 300ms, for: 8s } }]

    # One to five faults of any kind, at random times.
    - name: random
      weight: 14
      choose: { large-values: [false, true] }

    # Only a bare majority is ever connected, and it keeps changing; see walk.rs.
    - name: walk
      weight: 40
      needs: [minority]
      only: { size: [3-nodes, 5-nodes, usual-size] }
      choose:
        clients: [24, 48]
        timeout: [1E + 200ms]
        duration: [150E + 120s]
        links: [null, { delay: { node: all, by: 10ms..60ms, until: { trigger: { event: fault-healed, label: last-cut } } } }]
      steps: [{ faults: [$links], walk: 40 }]

    # The leader's messages are delayed and then lost, so its successor knows less than it does.
    - name: successor-knows-less
      weight: 2
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [3-nodes] }
      choose: { clients: [60], rate: [0.8R], timeout: [2E], duration: [10E + 6s] }
      faults:
        - delay: { node: all, by: 50ms + 0.05E, at: 300ms, until: { trigger: { event: became-leader, delay: 1E } } }
        - partition: { isolate: leader, direction: outbound, action: stall, scope: peers, at: 1200ms, until: { trigger: { event: became-leader, delay: 0.5E } } }

    # An isolated leader collects entries that are never committed. Its successor's first messages to it are lost,
    # so the successor has to search for the last entry that they share.
    - name: diverged-log
      weight: 3
      needs: [failover-by-cut]
      only: { workload: [watch, append, set], size: [3-nodes] }
      choose: { clients: [48], timeout: [1E], snapshots: [false], duration: [10E + 8s] }
      faults:
        - delay: { node: source, by: $latency, trigger: { event: fault-active, match: partition }, for: 4E }
        - partition: { isolate: leader, action: stall, for: 3E }
        - reset: { node: source, trigger: { event: fault-active, match: partition, delay: 2.3E }, for: 50ms }

    # Tests whether node B remembers its vote after a restart. All nodes die. A and B return, and B's vote elects A.
    # We cut A off before any of its entries reach B. Then the old leader C returns, B restarts, and C asks B for its
    # vote in the same epoch.
    # Both times, B starts later than the candidate, so that B doesn't campaign itself, and a partition holds the vote
    # request until B is back. B must be listening before the candidate's first timeout.
    # Some stores count as back only once they have a quorum, so those partitions have a time limit.
    - name: forgotten-vote
      weight: 4
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [3-nodes] }
      choose:
        latency: [40ms + 0.05E]
        later: [0.1E..0.3E, 0.3E..0.5E]
        voter:
          - kill: { node: follower, trigger: { event: became-leader }, for: $later }
          - kill: { node: follower, trigger: { event: became-leader }, for: $later }
          - power-failure: { node: follower, trigger: { event: became-leader }, for: 1ms, down: $later }
        duration: [12E + 14s]
      faults:
        - partition: { isolate: all, action: stall, until: { trigger: { event: fault-healed, nth: 2 } }, at-most: 1E + 3s }
        - delay: { node: follower, by: $latency, until: { trigger: { event: became-leader, delay: 100ms } } }
        - kill: { node: leader, until: { trigger: { event: became-leader } } }
        - kill: { node: follower, for: 1ms }
        - kill: { node: follower, for: $later + 50ms }
        - &cut-off-successor
          partition: { isolate: source, action: stall, trigger: { event: became-leader }, until: { trigger: { event: became-leader, delay: 0.5E } } }
        - $voter
        # This waits for three heals: the delay ends, C restarts, and B restarts.
        - partition: { isolate: all, action: stall, trigger: { event: became-leader }, until: { trigger: { event: fault-healed, nth: 3 } }, at-most: 4E + 6s }

    # The same for a store with pre-votes. We use promotions, because an operator's request to lead skips the
    # pre-vote. C has the longer log, so B can't win a pre-vote itself.
    - name: forgotten-vote-promoted
      weight: 2
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [3-nodes] }
      choose: { duration: [12E + 10s] }
      faults:
        - &slow-election
          delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 100ms } } }
        # The partition hides the closed connections. If both followers saw them, they might campaign at once.
        - partition: { isolate: leader, action: stall, until: { trigger: { event: became-leader } } }
        - kill: { node: source, trigger: { event: fault-active, match: partition, delay: 0.2E }, until: { trigger: { event: became-leader, delay: 1E } } }
        - promote: { node: follower, trigger: { event: fault-active, match: partition, delay: 0.4E }, for: 0.3E }
        - *cut-off-successor
        - kill: { node: follower, trigger: { event: became-leader }, for: 10ms }
        - promote: { node: source, trigger: { event: fault-healed, match: kill, nth: 2, delay: 0s..0.2E }, for: 1E }

    # Figure 8 of the Raft paper. A is cut off with entries of its own. B is elected, and cut off with
    # entries of its own. A is elected again and copies its old entries, while no client can add a new one.
    # B is elected again, and overwrites them. Finally A leads, so that clients see what it has applied.
    - name: figure-8
      weight: 4
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [3-nodes] }
      choose: { clients: [60], rate: [25/E], timeout: [0.7E, 8E], snapshots: [false], second: [0.6E], third: [0.5E + 100ms], duration: [24E + 7s] }
      faults:
        - *slow-election
        - partition: { isolate: leader, action: stall, until: { trigger: { event: became-leader, delay: $second + 0.3E } } }
        - partition: { isolate: source, action: stall, trigger: { event: became-leader }, until: { trigger: { event: became-leader, delay: $third + 20ms } } }
        - partition:
            isolate: all
            scope: clients
            direction: inbound
            action: stall
            trigger: { event: became-leader, delay: $second }
            until: { trigger: { event: became-leader, nth: 2 } }
        - partition: { isolate: source, action: stall, trigger: { event: became-leader, nth: 2, delay: $third }, until: { trigger: { event: became-leader, delay: 0.5E } } }
        - partition: { isolate: follower, action: stall, trigger: { event: became-leader, nth: 3, delay: 0.3E }, for: 1.4E }
        - partition: { isolate: leader, action: stall, trigger: { event: became-leader, nth: 3, delay: 1.6E }, until: { trigger: { event: became-leader } } }

    # We ask an isolated, lagging follower to lead, and ask again when the first request has timed out. During that
    # transfer we depose the leader, and later ask it to lead again.
    - name: interrupted-transfer
      weight: 2
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [3-nodes] }
      choose: { timeout: [1E], duration: [6E + 7s] }
      faults:
        - partition: { isolate: follower, action: stall, until: { trigger: { event: fault-active, match: partition, node: leader } } }
        - reset: { node: source, trigger: { event: fault-active, match: partition, delay: 50ms }, for: 50ms }
        - promote: { node: source, trigger: { event: fault-healed, match: reset, delay: 0.2E + 200ms }, for: 1E }
        - promote: { node: source, trigger: { event: fault-healed, match: promote }, for: 100ms }
        - partition: { isolate: leader, action: stall, trigger: { event: fault-healed, match: promote, nth: 2 }, until: { trigger: { event: became-leader, delay: 0.2E } } }
        - promote: { node: source, trigger: { event: fault-healed, match: partition, nth: 2, delay: 0.5E }, for: 0.5E }

    # A new leader knows less than its predecessor committed. It takes long to commit its first entry,
    # because its only follower lags.
    - name: slow-first-commit
      weight: 3
      needs: [failover-by-cut]
      only: { workload: [one-register], size: [3-nodes] }
      choose: { clients: [60], timeout: [2.5E], disks: [{ disk-slow: { node: all, by: 0.1E..0.2E, for: 4E } }, null], duration: [14E + 10s] }
      faults:
        - delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 1E } } }
        - kill: { node: follower, until: { trigger: { event: fault-active, match: partition } } }
        - partition: { isolate: leader, action: stall, at: 1E + 600ms, until: { trigger: { event: became-leader, delay: 1E } } }
        - $disks

    # The followers' responses take longer and longer to reach the leader. Then its own messages are lost, but the
    # old responses keep arriving after the others have elected a new leader. The delay also outlasts the intervals
    # at which stores repeat requests, because those seldom shrink with the election timeout.
    - name: late-responses
      weight: 3
      reaches: stale-window
      needs: [failover-by-cut]
      only: { workload: [append, compare-and-set], size: [3-nodes] }
      choose: { clients: [60], rate: [20/E], timeout: [2.5E], duration: [12E + 14s] }
      faults:
        - delay: { node: leader, direction: inbound, by: 2E + 3s, ramp: 2E + 2s, for: 6E + 7s }
        - partition: { one-way: { node: leader, direction: outbound }, action: stall, at: 3E + 4s..5s, for: 2E + 3s }

    # Two leaders each remove a member, the second before it has committed an entry. Then each half of
    # four nodes may be a majority (raft-dev, 10 July 2015).
    - name: competing-changes
      weight: 3
      needs: [failover-by-cut]
      only: { workload: [lasting], size: [4-nodes] }
      choose: { timeout: [1E], duration: [16E + 12s] }
      faults:
        - delay: { node: all, by: $latency, at: 300ms, until: { trigger: { event: became-leader, delay: 100ms } } }
        - partition: { isolate: leader, action: stall, until: { trigger: { event: became-leader, delay: 50ms } } }
        - membership: { change: abandon, node: source, trigger: { event: fault-active, match: partition }, for: 1E }
        - partition: { groups: [[n1, n4], [n2, n3]], action: stall, trigger: { event: became-leader }, for: 5E }
        - membership: { change: abandon, node: source, trigger: { event: became-leader, delay: 0.7E }, for: 1E }

    # A follower restarts twice while the requests that it has forwarded wait for the leader's disk.
    - name: quick-restarts
      weight: 2
      needs: [failover-by-cut]
      only: { workload: [registers, append], size: [3-nodes] }
      choose: { clients: [60], rate: [3R], timeout: [3E], duration: [12E + 10s] }
      faults:
        - partition: { isolate: follower, action: stall, at: 400ms, for: 2E + 1s }
        - disk-slow: { node: leader, by: 400ms, at: 400ms, for: 2E + 1s }
      steps:
        - faults: [kill: { node: follower, at: 600ms, for: 1ms }]
        - { repeat: 2, faults: [kill: { node: source, at: 100ms..250ms, for: 1ms }] }

    # An isolated leader's clock is slow, so its lease outlasts the election of its successor. Followers that
    # lose their connection may campaign as early as they can.
    - name: slow-clock
      weight: 3
      reaches: stale-window
      needs: [failover-by-cut]
      only: { workload: [one-register], size: [3-nodes] }
      choose: { clients: [60], rate: [4R], timeout: [0.4E], duration: [10E + 6s] }
      faults:
        - clock-drift: { node: leader, ...: $slow-clock, at: 400ms, for: 3E + 1s }
        - partition: { isolate: leader, action: stall, for: 3E }
        - reset: { node: source, trigger: { event: fault-active, match: partition }, for: 50ms }

    # A node loses its disk when the others have all its writes, and then writes the same keys again.
    - name: replaced-replica
      weight: 4
      needs: [no-single-leader]
      only: { workload: [lasting], size: [3-nodes] }
      choose: { clients: [30], rate: [2R], timeout: [1s], duration: [20s] }
      faults:
        - partition: { isolate: all, scope: clients, at: 1s, until: { trigger: { event: fault-active, match: wipe } } }
        - wipe: { node: random, at: 3s, for: 50ms }
        # The others must not restore its data before it has accepted new writes.
        - pause: { node: majority, trigger: { event: fault-active, match: wipe }, until: { trigger: { event: fault-healed, match: wipe, delay: 200ms } } }
