# All MongoDB members lose power at once. With `w: 1` a write is acknowledged before it is on any disk.
#
# The journal is synced every 100 ms by default. The longest interval, 500 ms, makes a loss more certain.
suite: mongodb-power
target: { mongodb: { write-concern: 1, election-timeout: 3000, options: --journalCommitInterval=500 } }
defaults: { clients: 12, rate: 80, duration: 26s, timeout: 2s }
tests:
  - name: canary-power-lost
    workload: { set: { lists: 0 } }
    faults: [{ power-failure: { node: all, at: 3s, for: 500ms } }]
    expect: { fail: lost-write }
    control: { set: { write-concern: majority } }
