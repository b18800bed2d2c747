# Jobs on etcd: a worker takes a job's lease, and records its result under an idempotency key. Some
# workers crash, and others redo those jobs. docs/stores/etcd.md explains the results.
suite: etcd-jobs
target:
  name: etcd-jobs
  like: etcd
  set: { options: { default: --pre-vote } }
  driver: splitbrain-etcd
  can: [lock, list-append, idempotency-key, local-read]
  conformance: [{ loads: [lock, append] }]
defaults: { clients: 18, rate: 100, duration: 10s, timeout: 1500ms }
tests:
  - name: leader-killed
    workload: &jobs { jobs: { ttl-ms: 2000, crashes: 10 } }
    faults: [{ kill: { node: leader, at: 3s, for: 2s } }]

  # Jobs that were reported as done are forgotten, and no worker does them again.
  - name: canary-power-lost
    target: { set: { options: --pre-vote --unsafe-no-fsync } }
    workload: *jobs
    faults: [{ power-failure: { node: all, at: 3s, for: 500ms } }]
    expect: { fail: lost-write }
    control: { set: { options: --pre-vote } }
