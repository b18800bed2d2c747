# A published bug in hashicorp/raft 1.7.3 (issue 695), which docs/bugs.md lists. A heartbeat from the new leader
# changes the term while the old one is about to append entries, so it appends them in the new term.
suite: hashicorp-raft-race
target: hashicorp-raft
tests:
  # Not every stall shows it, so there are several.
  - name: canary-leader-stalled
    workload: { set: { lists: 0 } }
    clients: 12
    rate: 60
    timeout: 500ms
    duration: 32s
    faults:
      - stall: { node: leader, function: "raft.(*Raft).dispatchLogs", every: 2500ms, for: 1500ms }
    expect: { fail: divergence }
    control: { set: { heartbeat-fast-path: "false" } }
