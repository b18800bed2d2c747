# MongoDB 4.2, whose default write concern is `w: 1`, loses acknowledged writes with its default settings.
# The `mongodb` suite explains the faults.
suite: mongodb-4.2
target: mongodb@4.2
defaults: { clients: 12, rate: 60, duration: 10s, timeout: 2s }
tests:
  - name: canary-two-primaries-write
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: n1, action: reject, at: 1500ms, for: 6s }
      - reset: { node: n2, at: 1700ms, for: 700ms }
      - reset: { node: n3, at: 1700ms, for: 700ms }
      - promote: { node: follower, at: 2500ms, for: 2s }
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
