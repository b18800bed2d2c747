# The source of the runs named `real-*`; scripts/dev/record-runs.sh records them again. The others are written
# by hand. The rate is low to keep the files small.
suite: record
seed: 1
target: store
defaults: { clients: 3, rate: 25, duration: 4s, timeout: 500ms }
tests:
  - name: failover
    workload: &set { set: { lists: 0 } }
    faults: &kill-leader [{ kill: { node: leader, at: 1s, for: 1500ms } }]
    gates: { recovery: <= 6s, unavailability: <= 6s }
  - name: long-outage
    workload: *set
    faults: [{ pause: { node: all, at: 1s, for: 2s } }]
    gates: { unavailability: <= 500ms }
  - name: overlapping-faults
    workload: *set
    faults: [{ kill: { node: n1, at: 1s, for: 300ms } }, { pause: { node: n2, at: 1s, for: 2500ms } }]
    gates: { recovery: <= 1s }
  - name: low-availability
    workload: *set
    faults: *kill-leader
    gates: { availability: ">= 99%" }
  - { name: check-fails, workload: *set, duration: 2s, checks: { mine: "false" } }
  - { name: check-without-verdict, workload: *set, duration: 2s, checks: { mine: sh -c 'exit 2' } }
  - { name: known-bug-fixed, workload: *set, duration: 2s, known: [{ symptoms: lost-write, issue: "#7" }] }
  - name: canary
    target: { store: { profile: async } }
    workload: *set
    faults: [{ partition: { isolate: leader, scope: peers, action: stall, at: 1s, for: 2500ms } }]
    expect: { fail: lost-write }
    control: { store: { profile: raft } }
  - name: slow-recovery
    target: { toy.yaml: { flaw: outage=1-4 } }
    workload: *set
    faults: &pause [{ pause: { node: n1, at: 1s, for: 1s } }]
    gates: { recovery: <= 1s }
  - { name: stall, target: { toy.yaml: { flaw: outage=0.5-3 } }, workload: *set, liveness: 1s }
  - { name: crash, target: { toy.yaml: { flaw: panic-after-pause } }, workload: *set, faults: *pause }
  - name: read-only
    target: { toy.yaml: { flaw: read-only-after-restart } }
    workload: *set
    faults: &restart [{ kill: { node: n1, at: 1s, for: 300ms } }]
  - name: dropped-writes
    target: { toy.yaml: { flaw: drops-after-restart } }
    workload: *set
    faults: *restart
