# A deposed leader drops its uncommitted entries one at a time, so it stays behind for minutes, and `settled` fails.
# Nothing is lost. docs/bugs.md has the details.
suite: nats-slow-rejoin
target: { nats: { version: 2.15.4, reads: leader, sync: always } }
tests:
  - name: diverged-log
    workload: { set: { lists: 0 } }
    clients: 48
    rate: 60
    timeout: 1s
    duration: 40s
    stop: after-faults
    faults:
      - partition: { isolate: leader, action: stall, label: cut, at: 1s, for: 18s }
      # The new leader's first messages must not arrive.
      - reset: { node: source, at: 0s, trigger: { event: fault-active, label: cut, delay: 17s }, for: 50ms }
