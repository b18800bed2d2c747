# Reproduces a published bug in hashicorp/raft 1.7.3. docs/bugs.md links to its report.
suite: hashicorp-raft-bugs
target: hashicorp-raft
defaults: { clients: 12, rate: 80, timeout: 1s }
tests:
  # The leader is told twice to hand over to a follower that is cut off and behind. Then it is deposed.
  # When it leads again, it still believes that the second transfer is in progress (issue 696).
  # The first two transfers cannot succeed, so without the bug the run is undecided.
  - name: transfer-interrupted
    workload: register
    duration: 12s
    faults:
      - partition:
          isolate: follower
          at: 1500ms
          until: { trigger: { event: fault-active, match: partition, node: leader } }
          at-most: 8s
      - reset: { node: source, trigger: { event: fault-active, match: partition, delay: 50ms }, for: 50ms }
      - promote: { node: source, trigger: { event: fault-healed, match: reset, delay: 500ms }, for: 1s }
      - promote: { node: source, trigger: { event: fault-healed, match: promote }, for: 100ms }
      - partition:
          isolate: leader
          trigger: { event: fault-healed, match: promote, nth: 2 }
          until: { trigger: { event: became-leader, delay: 200ms } }
          at-most: 8s
      - promote: { node: source, trigger: { event: fault-healed, match: partition, nth: 2, delay: 600ms }, for: 1s }
