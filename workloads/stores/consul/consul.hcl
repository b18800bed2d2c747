server = true
bootstrap_expect = {nodes}
node_name = "{node}"
# Consul does not sync the file with a generated ID, and does not start if a power cut has emptied it.
node_id = "00000000-0000-0000-0000-00000000000{id}"
data_dir = "{data}"
disable_update_check = true
retry_interval = "200ms"

bind_addr = "{peer.host}"
client_addr = "{client.host}"
ports {
  http = {client.port}
  server = {peer.port}
  serf_lan = {gossip.port}
  serf_wan = -1
  dns = -1
}

# The manual recommends 1 for production. With the default, 5, an election takes five times as long.
performance {
  raft_multiplier = 1
}
raft_snapshot_threshold = {snapshot-entries}
raft_trailing_logs = {snapshot-entries}
raft_snapshot_interval = "{snapshot-interval}"
# The default of 10s is too long for short runs.
session_ttl_min = "100ms"
# Otherwise a server that is cut off for a few seconds is removed from the cluster.
autopilot {
  cleanup_dead_servers = false
  server_stabilization_time = "1s"
}
