# MongoDB 4.2, whose default write concern is `w: 1`, loses acknowledged writes with its default settings.
# The suite `mongodb` explains the faults.
suite: mongodb-4.2
target: { mongodb: { program: conda-forge-4.2 } }
defaults: { clients: 12, rate: 60, duration: 10s, timeout: 2s }
runs:
  - name: canary-two-primaries-write
    workload: { set: { lists: 0 } }
    faults:
      - partition: { isolate: leader, scope: peers, at: 2s, for: 6s }
      - promote: { node: follower, at: 3s, for: 2s }
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
