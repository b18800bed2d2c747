# PostgreSQL with Patroni 3, which keeps the leader's key in etcd and promotes a standby when that key
# expires. Sources: the manual (https://patroni.readthedocs.io, chapters "Replication modes" and "DCS
# Failsafe Mode") and runs. One etcd is enough here: when it is gone, all that Patroni sees is silence.
name: patroni
about: PostgreSQL with Patroni on etcd, which promotes standbys by itself
set:
  program: { default: patroni, about: "the agent, such as one of another version" }
  ttl: { default: "5", about: "after how many seconds a leader that is gone is replaced; Patroni 3.2 and later take no less than 20" }
  synchronous-mode:
    default: "false"
    values: ["false", "true"]
    about: whether a commit waits for a standby, and only such a standby is promoted (synchronous_mode)
  synchronous-mode-strict:
    default: "false"
    values: ["false", "true"]
    about: whether it then also waits when there is no standby (synchronous_mode_strict)
  failsafe-mode:
    default: "false"
    values: ["false", "true"]
    about: whether a primary goes on without etcd while it reaches all members (failsafe_mode)
services:
  etcd:
    run: >-
      etcd --name etcd --data-dir {data} --listen-client-urls http://{client} --advertise-client-urls http://{client}
      --listen-peer-urls unix://peer:1 --initial-advertise-peer-urls unix://peer:1 --initial-cluster etcd=unix://peer:1
      --bcrypt-cost 4
    # An agent that connects earlier ends at once.
    ready: { log: enabled capabilities for version }
# The agent starts the server, which outlives it.
run: sleep infinity
sidecars:
  agent: sh {folder}/agent.sh
before: ["sh {folder}/protect-etcd.sh"]
after:
  - command: >-
      sh -c "sh {folder}/psql.sh -A -t -c 'SELECT count(*) FROM pg_stat_replication' | grep $(({nodes} - 1))"
  - command: >-
      sh {folder}/psql.sh
      -c 'CREATE TABLE IF NOT EXISTS pairs (key text COLLATE "C" PRIMARY KEY, value bigint)'
      -c 'CREATE TABLE IF NOT EXISTS lists (key text PRIMARY KEY, items bigint[])'
crash: ["PANIC:", "TRAP:"]
# The database `postgres` has the number 5 since version 15.
on-disk: { log: "pg_wal/0*", data: "base/5/*", metadata: global/pg_control }
version: "{program} --version"
console: env PGPASSWORD={cluster.password} psql -h {client.host} -p {client.port} -U postgres
install: "install it: scripts/install-targets.sh patroni"

status: { driver: status }
role: /role
epoch: /timeline
applied: /applied
committed: /received
seconds-behind: /behind
promote: { command: "sh {folder}/promote.sh" }

driver: splitbrain-postgres
can: [compare-and-set, delete, atomic-list, local-read, increment, list-append, transaction]

files:
  psql.sh: |
    PGPASSWORD={cluster.password} exec psql -X -h {client.host} -p {client.port} -U postgres "$@"
  # The configuration in etcd can make PostgreSQL run any command, so etcd needs a password too.
  protect-etcd.sh: |
    set -e
    [ {node} = n1 ] || exit 0
    post() { echo "$2" | curl -sS --fail-with-body --noproxy '*' "http://{etcd.client}/v3/auth/$1" -d @-; }
    post user/add '{"name": "root", "password": "{cluster.password}"}'
    post role/add '{"name": "root"}'
    post user/grant '{"user": "root", "role": "root"}'
    post enable '{}'
  agent.sh: |
    # PostgreSQL refuses to run as root.
    if [ "$(id -u)" = 0 ]; then
        chown -h postgres {folder}/patroni.yml {folder}
        exec setpriv --reuid=postgres --regid=postgres --init-groups --pdeathsig=KILL sh "$0"
    fi
    # The first node creates the cluster, and the others copy it.
    until [ {id} = 1 ] || [ -e {n1.folder}/data ]; do
        sleep 0.1
    done
    # Debian keeps the programs of the server outside of PATH.
    PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -V | tail -n 1)
    # The server is a process of the node, and not of its agent.
    export SPLITBRAIN_FOLDER={folder}
    exec {program} {folder}/patroni.yml
  promote.sh: |
    # A switchover needs the name of the leader. Where there is none, an operator asks for a failover.
    leader=$(curl -s http://{agent.client}/cluster | sed -n 's/.*"name": "\(n[0-9]*\)", "role": "leader".*/\1/p')
    set -- switchover '{"candidate": "{node}", "leader": "'"$leader"'"}'
    # Only the synchronous standby may take over, and Patroni knows which one that is.
    [ {synchronous-mode} = false ] || set -- switchover '{"leader": "'"$leader"'"}'
    [ -n "$leader" ] || set -- failover '{"candidate": "{node}"}'
    echo 'user = operator:{cluster.password}' | curl -sS --fail-with-body --config - "http://{agent.client}/$1" -d "$2"
  patroni.yml: |
    scope: splitbrain
    name: {node}
    restapi:
      listen: {agent.client}
      connect_address: {agent.advertised}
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
