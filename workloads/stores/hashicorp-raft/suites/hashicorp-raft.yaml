# A store on hashicorp/raft, with its leader killed, cut off and replaced.
suite: hashicorp-raft
target: hashicorp-raft
defaults: { clients: 9, rate: 60, duration: 9s, timeout: 2s }
tests:
  - name: leader-killed
    workload: set
    faults: [{ kill: { node: leader, at: 2s, for: 2s } }]
  - name: leader-cut-off
    workload: register
    faults: [{ partition: { isolate: leader, scope: peers, at: 2s, for: 3s } }]
  - name: leadership-transferred
    workload: register
    faults: [{ promote: { node: follower, at: 2s, for: 3s } }]
  # With the fast path, this stall can show issue 695; see hashicorp-raft-race.yaml.
  - name: leader-stalled
    target: { set: { heartbeat-fast-path: "false" } }
    workload: register
    faults: [{ stall: { node: leader, function: "raft.(*Raft).dispatchLogs", at: 2s, for: 2s } }]
