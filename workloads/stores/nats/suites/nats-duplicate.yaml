# A put is stored twice, and undoes later updates, which the checkers report as lost. docs/bugs.md has the details.
suite: nats-duplicate
target: { nats: { version: 2.15.4, reads: leader, sync: always } }
consistency: serializable
tests:
  # n3 does not learn that n1 has stepped down, so it sends each put to both n1 and n2. The copies for n1
  # arrive when n1 leads again. If n1 leads from the start, the first promotion has no effect.
  - name: first-leader-returns
    workload: { register: { keys: 8, reads: 20, compare-and-sets: 0 } }
    clients: 18
    rate: 60
    timeout: 500ms
    duration: 30s
    stop: after-faults
    faults:
      - promote: { node: n1, at: 500ms, for: 1500ms }
      - partition: { links: [n1->n3, n3->n1], action: stall, at: 2500ms, for: 4s }
      - promote: { node: n2, at: 2600ms, for: 2s }
      - promote: { node: n1, at: 5s, for: 1s }
