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
# A replica that is shut down while it receives a transaction waits 60 s for the rest ("STOP REPLICA Statement").
timeouts: { start: 90s, stop: 90s }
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

explore:
  set:
    # Otherwise a power failure makes a replica forget its source.
    options: --sync-source-info=1 --sync-relay-log=1

# docs/bugs.md describes these.
bugs:
  - symptoms: [lost-write, stale-read]
    versions: ["9.6"]
    tests: [disk-errors]
    under: [disk-error, power-failure]
    issue: &hole a failed sync and a power failure leave a hole in the redo log
  - { symptoms: no-crash, tests: [disk-errors], under: [disk-error, power-failure], log: is in the future!, versions: ["9.6"], issue: *hole }
  - { symptoms: no-crash, tests: [disk-errors], under: [disk-error, power-failure], log: CORRUPT LOG RECORD, versions: ["9.6"], issue: *hole }
  - { symptoms: no-crash, tests: [disk-errors], under: [disk-error, power-failure], log: "Assertion failure: trx0", versions: ["9.6"], issue: *hole }
  - { symptoms: no-crash, under: [disk-torn], log: "Unable to read page [page id: space=0, page number=5]", versions: ["9.6"], issue: a torn TRX_SYS page is not restored }
  - { symptoms: no-crash, under: [disk-torn], log: MY-013548, versions: ["9.6"], issue: &both a page and its doublewrite copy are both torn }
  - { symptoms: no-crash, under: [disk-torn], log: MY-015090, versions: ["9.6"], issue: *both }
  - { symptoms: settled, tests: [crash-images], under: [power-failure], log: MY-011059, versions: ["9.6"], issue: "without relay_log_recovery, a replica may not resume" }
