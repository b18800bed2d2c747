# Celery on Redis. A killed worker loses its jobs in the test `acks-early`, and not in `acks-late`.
suite: job-queue
target:
  name: worker
  nodes: 2
  services: { db: { redis: { appendonly: "yes", sync: always } } }
  run: python3 jobs.py
  ready: { log: ready. }
  set: { acks: late }
  env: { ACKS: "{acks}" }
defaults: { duration: 10s }
tests:
  - name: acks-late
    workload: commands
    faults: &crash [{ kill: { node: n1, at: 3s, trigger: { event: log-line, match: received, node: n1 }, for: 3s } }]
  - { name: acks-early, workload: commands, faults: *crash, target: { set: { acks: early } } }
