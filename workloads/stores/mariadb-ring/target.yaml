# MariaDB 10.6 or later with circular replication: every server accepts writes, and replicates from the one
# before it. Sources: "Multi-Master Ring Replication" and "Multi-Source Replication" in the manual
# (https://mariadb.com/kb), and experiments.
name: mariadb-ring
about: MariaDB with circular replication; every server accepts writes
set:
  writers: { default: all, values: [all, n1], about: "which servers accept writes; the others are `read_only`" }
  topology: { default: ring, values: [ring, all-to-all], about: "whether a server replicates from the previous one, or from all others" }
  exec-mode:
    default: STRICT
    values: [STRICT, IDEMPOTENT]
    about: "slave_exec_mode: whether a duplicate or missing row stops replication, or is ignored"
  primary-key: { default: name, values: [name, auto-increment], about: "whether clients choose the primary key, or the server generates it" }
  auto-increment-increment:
    default: "1"
    about: "auto_increment_increment; if set to the number of servers, each server generates different keys, because its offset is its ID"
  options: { about: "extra server options, such as `--sync-binlog=1`" }
leaders: many
# By default, the binary log and the replication positions are not synced.
survives: kill
run: sh {folder}/server.sh start [{options}...]
before: ["sh {folder}/server.sh prepare"]
after-each: [{ command: "sh {folder}/server.sh follow" }]
# Servers that differ after this time will not agree without an operator.
timeouts: { start: 90s, settle: 10s }
on-disk: { log: "ib_logfile*", data: "splitbrain/*.ibd", metadata: ibdata1 }
version: mariadbd --version
console: env MYSQL_PWD={cluster.password} mariadb -h {client.host} -P {client.port} -u splitbrain splitbrain
package: mariadb
refuses:
  wipe: an operator would have to copy the data of another server

ready: { driver: status }
driver: splitbrain-mariadb --server mariadb-ring
can: [compare-and-set, delete, atomic-list, local-read, bounded-read]

include: [server.sh, my.cnf, tables.sql]
vars:
  DIR: "{folder}"
  FIRST_DIR: "{n1.folder}"
  NODE: "{node}"
  PASSWORD: "{cluster.password}"
  HOST: "{client.host}"
  PORT: "{client.port}"
  SOURCES: "{previous.node}={previous.dial}"
  WRITERS: "{writers}"
  PRIMARY_KEY: "{primary-key}"

when:
  topology:
    all-to-all: { vars: { SOURCES: "{others.node}={others.dial}..." } }
  writers:
    # With many leaders, both gates ask every server to take writes.
    n1: { progress: false, final-write: false }

explore:
  set:
    # Without `relay_log_recovery`, a server may not start after a crash.
    options: --sync-binlog=1 --sync-master-info=1 --sync-relay-log=1 --sync-relay-log-info=1 --relay-log-recovery=1
  guarantees:
    # Servers that write the same row diverge by design. In a set, every write has its own row.
    - { nodes: [3], consistency: eventual, workloads: [set] }

# docs/bugs.md describes this.
bugs:
  # The ring stays broken while that server is down, so the other two diverge.
  - { symptoms: [no-crash, divergence], tests: [crash-images], log: prepared transactions! It means, versions: ["10.11"], issue: a kill during a shutdown leaves a prepared transaction }
