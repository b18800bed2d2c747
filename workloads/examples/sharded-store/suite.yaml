# splitbrain run sharded-store/suite.yaml
suite: sharded-store
target: target.yaml
defaults: { clients: 8, rate: 40, duration: 10s, timeout: 1s }
tests:
  # The control of this canary is the same run without the bug.
  - name: moves
    workload: set
    target: { target.yaml: { bug: no-freeze } }
    expect: { fail: lost-write }
    control: { set: { bug: none } }
    faults:
      - task: { name: move-slot, node: n1, at: 1s, for: 4s }
      - task: { name: move-slot, node: n2, at: 3500ms, for: 4s }
      - task: { name: move-slot, node: n3, at: 6s, for: 4s }

  # One group at a time is down or cut off, and the others must serve.
  - name: groups-fail
    workload: { register: { compare-and-sets: 0 } }
    faults:
      - kill: { node: leader of r0, at: 2s, for: 1s }
      - partition: { isolate: group of r1, at: 6s, for: 2s }
