# A put is stored twice, and undoes later updates, which the checkers report as lost. docs/bugs.md has the details.
# The first leader must win the second election, so use `--repeat 5`.
suite: nats-duplicate
target: { nats: { version: 2.15.4, reads: leader, sync: always } }
consistency: serializable
runs:
  - name: first-leader-returns
    workload: { register: { keys: 4, reads: 40, compare-and-sets: 30 } }
    clients: 18
    rate: 60
    timeout: 1s
    duration: 60s
    stop: after-faults
    faults:
      - partition: { isolate: leader, at: 1s, until: { other-leader: true }, at-most: 20s }
      - partition:
          isolate: source
          trigger: { event: became-leader, delay: 1500ms }
          until: { other-leader: true }
          at-most: 20s
