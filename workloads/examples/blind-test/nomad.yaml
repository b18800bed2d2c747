# Variables in Nomad 1.6.3, the last release under the MPL. Sources: "Variables HTTP API" and
# "Consistency Modes" in its manual.
name: nomad
run: nomad agent -config {folder}/nomad.hcl
ports: [gossip]
links: namespaces
stop: SIGINT
exits: [0, 1]
version: nomad version
crash: ["panic:", "fatal error:"]
set:
  snapshot-threshold: "8192"
  snapshot-interval: 120s
  trailing-logs: "10240"
files:
  nomad.hcl: |
    name = "{node}"
    data_dir = "{data}"
    bind_addr = "{client.host}"
    disable_update_check = true
    ports { http = {client.port}, rpc = {peer.port}, serf = {gossip.port} }
    advertise { http = "{client}", rpc = "{peer}", serf = "{gossip}" }
    consul { auto_advertise = false, server_auto_join = false, client_auto_join = false }
    autopilot { cleanup_dead_servers = false }
    limits { http_max_conns_per_client = 0, rpc_max_conns_per_client = 0 }
    server {
      enabled = true
      bootstrap_expect = {nodes}
      num_schedulers = 1
      raft_snapshot_threshold = {snapshot-threshold}
      raft_snapshot_interval = "{snapshot-interval}"
      raft_trailing_logs = {trailing-logs}
      server_join { retry_join = ["{n1.gossip}"], retry_interval = "1s" }
    }
on-disk: { log: server/raft/raft.db, snapshot: "server/raft/snapshots/*/state.bin" }
snapshots: { set: { snapshot-threshold: "50", snapshot-interval: 1s, trailing-logs: "50" } }

status: { GET: /v1/agent/self }
role: /stats/raft/state
epoch: /stats/raft/term
applied: /stats/raft/applied_index
committed: /stats/raft/commit_index
progress: true

consistency: { linearizable: "", local: stale }
http:
  read: { GET: "/v1/var/{key}?{consistency}", value: /Items/value }
  write: { PUT: "/v1/var/{key}", body: '{ "Items": { "value": "{value}" } }' }
  delete: { DELETE: "/v1/var/{key}" }
refuses:
  wipe: a server that has lost its data must first be removed from the cluster
explore:
  guarantees:
    # A deposed leader may answer reads for a short time.
    - consistency: serializable
      except: { disk-flip: the log has no checksums }
