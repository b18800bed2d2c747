# MySQL 8.4 or later: a source and replicas with GTIDs. There is no automatic failover; the operator is shared
# with MariaDB, except for dialect.sh. Sources: the chapter "Replication" of the manual, and experiments.
name: mysql
like: mariadb
about: MySQL with GTIDs and optional semi-synchronous replication; an operator promotes replicas
set:
  version: { about: "an installed release other than the default; NAME@VERSION sets this" }
  program: { default: mysqld, about: "the server, such as `/usr/sbin/mysqld`" }
  wait-point:
    default: AFTER_SYNC
    values: [AFTER_SYNC, AFTER_COMMIT]
    about: "whether a commit waits for a replica before other clients can see it, or after"
  binlog-format: { default: ROW, values: [ROW, STATEMENT, MIXED], about: what the binary log stores }
  writes:
    default: plain
    values: [plain, now, sysdate]
    about: "whether a write has a condition that compares `NOW()` or `SYSDATE()` with a deadline, 1 s ahead"
  isolation:
    default: REPEATABLE-READ
    values: [READ-UNCOMMITTED, READ-COMMITTED, REPEATABLE-READ, SERIALIZABLE]
    about: transaction_isolation
  position:
    default: gtid
    values: [gtid, file-offset]
    about: "where a replica continues after a failover: after its own GTIDs, or at the new source's current file and offset"
  replica-delay: { about: "how many seconds replicas wait before they apply a commit (SOURCE_DELAY)" }
  options: { about: "extra server options, such as `--innodb-flush-log-at-trx-commit=2`" }
  backup-of: null
timeouts: { start: 90s }
on-disk: { log: "#innodb_redo/#ib_redo*" }
version: "{program} --version"
console: env MYSQL_PWD={cluster.password} mysql -h {client.host} -P {client.port} -u splitbrain splitbrain
package: mysql
client-port: 3306

committed: /applied
backup: null

driver: splitbrain-mariadb --server mysql --transaction-reads {transaction-reads} --writes {writes}
conformance:
  - { set: { isolation: SERIALIZABLE } }
  - { set: { isolation: READ-COMMITTED, transaction-reads: for-update, writes: now }, loads: [compare-and-set] }
  - { set: { writes: sysdate }, loads: [compare-and-set] }

include: [dialect.sh, my.cnf, replication.cnf, grants.sql, lead.sql]
files: { backup.sh: null }
vars:
  PROGRAM: "{program}"
  POSITION: "{position}"
  FIRST_DIR: null
  BACKUP_OF: null
  REPLICA_HOST: null
  REPLICA_PORT: null

when:
  # A replica that has skipped transactions would look behind forever, and its data would not be compared.
  position: { file-offset: { epoch: null, applied: null, committed: null } }
