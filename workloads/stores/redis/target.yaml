# Redis 7 or Valkey, with Sentinel for failover. Sources: the manual (https://redis.io/docs: replication,
# sentinel) and experiments. A replica advertises one address to all other nodes.
name: redis
about: Redis with Sentinel; replication is asynchronous, so acknowledged writes can be lost
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: redis, about: "the prefix of `-server` and `-cli`, such as `valkey` or `/opt/bin/redis`" }
  wait: { default: "0", counts: others, about: "how many replicas must have a write before it counts (the WAIT command)" }
  options: { about: "extra server options, such as `--repl-timeout 5`" }
  appendonly: { default: "no", values: ["yes", "no"], about: "whether a server keeps a log" }
  sync: { default: everysec, values: [always, everysec, "no"], about: "when the log is synced (appendfsync); needs `appendonly`" }
  rewrite-size: { about: "the size at which the log is rewritten (auto-aof-rewrite-min-size)" }
  value-size: { about: "the number of bytes to which clients pad each value" }
  min-replicas: { default: "0", counts: others, about: "how many replicas a master needs to accept writes (min-replicas-to-write)" }
  backup-of: { default: master, values: [master, replica], about: "which node to back up: the initial master, or the replica n2" }
  password: { default: random, about: "the password, which may be empty; `random` is a new one for each run" }
survives: nothing
when:
  appendonly: { "yes": { survives: kill } }
  sync: { always: { survives: power-failure } }
run: "{program}-server {folder}/redis.conf [{options}...] [--auto-aof-rewrite-min-size {rewrite-size}]"
sidecars: { sentinel: "sh {folder}/sentinel.sh" }
before: ["sh {folder}/prepare.sh"]
after:
  - sh {folder}/join.sh replicas
  - touch {all.folder}/attached...
  - sh {folder}/join.sh sentinels
on-disk: { log: "*.incr.aof", snapshot: "*.rdb", metadata: "*.manifest" }
snapshots: { set: { rewrite-size: 2kb } }
version: "{program}-server --version"
console: "env REDISCLI_AUTH={cluster.password} {program}-cli -h {client.host} -p {client.port}"
package: redis
client-port: 6379

backup: sh {folder}/backup.sh
refuses:
  wipe: Redis does not start without its data directory

# After a failover, Redis and Sentinel record the new master in their configuration files.
include: [prepare.sh, sentinel.sh, join.sh, promote.sh, backup.sh, redis.conf, sentinel.conf]
vars:
  DIR: "{folder}"
  DATA: "{data}"
  ID: "{id}"
  NODES: "{nodes}"
  PROGRAM: "{program}"
  PASSWORD: "{cluster.password}"
  HOST: "{client.host}"
  PORT: "{client.port}"
  SENTINEL_HOST: "{sentinel.client.host}"
  SENTINEL_PORT: "{sentinel.client.port}"
  FIRST_MASTER: "{n1.advertised.host} {n1.advertised.port}"
  BACKUP_OF: "{backup-of}"
  REPLICA_HOST: "{next.client.host}"
  REPLICA_PORT: "{next.client.port}"

status: { driver: status }
role: /role
leader: /master
# `master_repl_offset`, in bytes.
applied: /position
committed: /position
promote: { command: "sh {folder}/promote.sh" }

driver: splitbrain-redis --wait {wait} [--value-size {value-size}]
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append, transaction, log, lock, fencing-token]
conformance:
  - { nodes: 1 }
  - { nodes: 2, set: { wait: "1" }, loads: [compare-and-set, fencing] }
  - { nodes: 1, set: { value-size: "50000" }, loads: [compare-and-set, deletes, bank] }

tasks:
  save:
    steps: ["env REDISCLI_AUTH={cluster.password} {program}-cli -h {client.host} -p {client.port} bgsave schedule"]
    observe: sh -c "stat -c %y {data}/dump.rdb || echo none"
explore:
  set: { appendonly: "yes", sync: always }
  guarantees:
    - name: alone
      nodes: [1]
      except:
        disk-torn: &torn a damaged log needs redis-check-aof
    - name: replicated
      nodes: [3]
      set: { wait: 1 }
      except:
        "* of leader": any failover can lose writes, also with WAIT
        promote: any failover can lose writes, also with WAIT
        disk-torn: *torn
        disk-flip: *torn
