# Valkey with Sentinel. The `redis` suite explains these two tests.
suite: valkey
target: valkey
defaults: { clients: 9, rate: 200, duration: 30s, timeout: 1s }
tests:
  - name: canary-master-killed
    target: { set: { appendonly: "yes" } }
    workload: { set: { lists: 0 } }
    stop: after-faults
    faults:
      - kill: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 26s }
    expect: { fail: lost-write }
    control: { set: { wait: 1 } }

  - name: canary-master-paused
    target: { set: { appendonly: "yes" } }
    workload: { set: { lists: 0 } }
    stop: after-faults
    faults:
      - pause: { node: leader, at: 1s, until: { other-leader: true, acknowledged: 100 }, at-most: 26s }
    expect: { fail: lost-write }
    control: { set: { wait: 1 } }
