# Redis 7 or Valkey with Sentinel, which replaces a master that is gone. Sources: the manual
# (https://redis.io/docs, replication and sentinel) and runs. A replica tells all others one address.
name: redis
about: Redis with Sentinel, or Valkey; replication is asynchronous, so acknowledged writes can be lost
set:
  program: { default: redis, about: "what stands before `-server` and `-cli`, such as `valkey` or `/opt/bin/redis`" }
  wait: { default: "0", counts: others, about: "how many replicas must have a write before it counts (the command WAIT)" }
  options: { about: "more options for the servers, such as `--repl-timeout 5`" }
  appendonly: { default: "no", values: ["yes", "no"], about: "whether a server keeps a log" }
  sync: { default: everysec, values: [always, everysec, "no"], about: "when the log is synced (appendfsync)" }
  min-replicas: { default: "0", counts: others, about: "how many replicas a master needs to accept writes (min-replicas-to-write)" }
  backup-of: { default: master, values: [master, replica], about: "whether the first master is backed up or n2, a replica" }
run: "{program}-server {folder}/redis.conf [{options}...]"
# A Sentinel that starts before the replicas are known asks for them again after ten seconds only.
sidecars:
  sentinel: sh -c "until [ -e {folder}/attached ]; do sleep 0.1; done; exec {program}-server {folder}/sentinel.conf --sentinel"
on-disk: { log: "*.incr.aof", snapshot: "*.rdb", metadata: "*.manifest" }
version: sh -c "{program}-server --version | sed s/.*v=//"
console: "env REDISCLI_AUTH={cluster.password} {program}-cli -h {client.host} -p {client.port}"
install: "install it: scripts/install-targets.sh redis"

# A snapshot that a running server sends, in a server of its own, which listens on a socket.
backup: sh {folder}/backup.sh

# Redis and Sentinel write into these files who is the master after a failover.
files:
  redis.conf: |
    bind {client.host}
    port {client.port}
    protected-mode no
    requirepass {cluster.password}
    masterauth {cluster.password}
    dir {data}
    appendonly {appendonly}
    appendfsync {sync}
    save ""
    min-replicas-to-write {min-replicas}
    min-replicas-max-lag 2
    replica-announce-ip {advertised.host}
    replica-announce-port {advertised.port}
    repl-diskless-sync-delay 0
    repl-timeout 10
  sentinel.conf: |
    bind {sentinel.client.host}
    port {sentinel.client.port}
    protected-mode no
    requirepass {cluster.password}
    sentinel announce-ip {sentinel.advertised.host}
    sentinel announce-port {sentinel.advertised.port}
    sentinel monitor splitbrain {n1.advertised.host} {n1.advertised.port} 2
    sentinel auth-pass splitbrain {cluster.password}
    sentinel failover-timeout splitbrain 3000
    sentinel parallel-syncs splitbrain 2
  cli.sh: |
    REDISCLI_AUTH={cluster.password} exec {program}-cli "$@"
  backup.sh: |
    set -eu
    set -- {client.host} {client.port}
    [ {backup-of} = master ] || set -- {n2.client.host} {n2.client.port}
    # The path of a socket must be short.
    copy=$(mktemp -d)
    trap 'rm -r "$copy"' EXIT
    sh {folder}/cli.sh -h "$1" -p "$2" --rdb "$copy/dump.rdb" >{folder}/backup.log 2>&1 ||
        { cat {folder}/backup.log; exit 1; }
    {program}-server --port 0 --unixsocket "$copy/socket" --dir "$copy" --save "" >>{folder}/backup.log &
    trap 'kill -9 $!; wait || true; rm -r "$copy"' EXIT
    until [ "$({program}-cli -s "$copy/socket" ping 2>&1)" = PONG ]; do sleep 0.1; done
    {program}-cli -s "$copy/socket" --raw eval "
        local lines = {}
        for i, key in ipairs(redis.call('KEYS', '*')) do lines[i] = key .. ' ' .. redis.call('GET', key) end
        return lines" 0 | grep .
before:
  - mkdir -p {data}
  # Redis makes its configuration, with the password, readable for all users when it rewrites it.
  - chmod 700 {folder}
  - sh -c "test {id} = 1 || echo replicaof {n1.advertised.host} {n1.advertised.port} >> {folder}/redis.conf"
  # Sentinels tell each other once a second whether they miss the master. If two of them learn it at the
  # same time, both vote for themselves, and the next try is 6 s later. So they miss it a third of a
  # second after one another.
  - sh -c "echo sentinel down-after-milliseconds splitbrain $((2200 + 330 * {id})) >> {folder}/sentinel.conf"
after:
  - command: sh -c "sh {folder}/cli.sh -h {client.host} -p {client.port} info replication | grep connected_slaves:$(({nodes} - 1))"
  - command: touch {all.folder}/attached...
  - command: sh -c "sh {folder}/cli.sh -h {sentinel.client.host} -p {sentinel.client.port} sentinel ckquorum splitbrain | grep 'OK {nodes} '"

status: { driver: status }
role: /role
leader: /master
# `master_repl_offset`, in bytes.
applied: /position
committed: /position
# The Sentinel chooses the new master itself.
promote:
  command: "sh {folder}/cli.sh -e -h {sentinel.client.host} -p {sentinel.client.port} sentinel failover splitbrain"

driver: splitbrain-redis --wait {wait}
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append]
