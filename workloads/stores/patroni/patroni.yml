scope: splitbrain
name: {node}
restapi:
  listen: {rest}
  connect_address: {rest.advertised}
  authentication: { username: operator, password: "{cluster.password}" }
etcd3:
  host: {etcd.dial}
  use_proxies: true
  username: root
  password: "{cluster.password}"
bootstrap:
  dcs:
    ttl: {ttl}
    loop_wait: 1
    retry_timeout: 2
    synchronous_mode: {synchronous-mode}
    synchronous_mode_strict: {synchronous-mode-strict}
    failsafe_mode: {failsafe-mode}
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_keep_size: 256MB
        wal_sender_timeout: 5s
        wal_receiver_timeout: 5s
        shared_buffers: 32MB
        # A transaction keeps its connection while it waits for a lock or a standby, even if its client has gone.
        client_connection_check_interval: 1s
        deadlock_timeout: 20ms
        max_connections: 200
        dynamic_shared_memory_type: mmap
        recovery_init_sync_method: syncfs
  initdb: [{encoding: UTF8}, {auth: password}, no-locale, no-sync, data-checksums]
postgresql:
  listen: {client}
  connect_address: {advertised}
  data_dir: {folder}/data
  pgpass: {folder}/pgpass
  basebackup: [{checkpoint: fast}, no-sync]
  authentication:
    superuser: { username: postgres, password: "{cluster.password}" }
    replication: { username: postgres, password: "{cluster.password}" }
  parameters: { unix_socket_directories: '' }
  pg_hba: [host all all 127.0.0.0/8 password, host replication all 127.0.0.0/8 password]
