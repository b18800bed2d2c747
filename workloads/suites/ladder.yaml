# One cluster for each acknowledgement level, to start with `splitbrain cluster up` and compare their latencies.
suite: ladder
target:
  store: { nodes: 3, profile: raft }
defaults: { clients: 3, duration: 60s }
tests:
  - name: async
    target: { store: { set: { replication: async } } }
    workload: set
  - name: semi-sync-received
    target: { store: { set: { replication: semi-sync, level: received } } }
    workload: set
  - name: quorum
    workload: set
  - name: sync-durable
    target: { store: { set: { replication: sync, level: durable } } }
    workload: set
  - name: sync-applied
    target: { store: { set: { replication: sync, level: applied } } }
    workload: set
