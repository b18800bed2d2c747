# The latency of each acknowledgement level, with 2 ms of delay on every link between nodes.
# This is not a gate. `scripts/bench/ladder.sh` starts each cluster with `splitbrain cluster up` and
# measures one client at the leader.
suite: ladder
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 3, duration: 60s }
runs:
  - name: async
    target: { store: { set: { replication: async } } }
    workload: set
    faults: [{ delay: { node: all, by: 2ms, at: 0ms, for: 59s } }]
  - name: semi-sync-received
    target: { store: { set: { replication: semi-sync, level: received } } }
    workload: set
    faults: [{ delay: { node: all, by: 2ms, at: 0ms, for: 59s } }]
  - name: quorum
    workload: set
    faults: [{ delay: { node: all, by: 2ms, at: 0ms, for: 59s } }]
  - name: sync-durable
    target: { store: { set: { replication: sync, level: durable } } }
    workload: set
    faults: [{ delay: { node: all, by: 2ms, at: 0ms, for: 59s } }]
  - name: sync-applied
    target: { store: { set: { replication: sync, level: applied } } }
    workload: set
    faults: [{ delay: { node: all, by: 2ms, at: 0ms, for: 59s } }]
