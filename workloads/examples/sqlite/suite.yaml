# SQLite in a power failure. The test `synchronous-off` loses commits, and `synchronous-full` does not.
suite: sqlite
defaults: { duration: 3s }
tests:
  - name: synchronous-off
    workload: { commands: { env: { SYNCHRONOUS: "OFF" } } }
    faults: [{ power-failure: { node: commands, at: 1s, for: 200ms } }]

  - name: synchronous-full
    workload: { commands: { env: { SYNCHRONOUS: FULL } } }
    faults: [{ power-failure: { node: commands, at: 1s, for: 200ms } }]
