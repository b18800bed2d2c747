# MariaDB 10.6.19, 10.11.9 or later: a primary and replicas with GTIDs. There is no automatic failover;
# operator.sh does what a person would do. Sources: "Semisynchronous Replication" and "Global Transaction
# ID" in the manual.
name: mariadb
about: MariaDB with GTIDs and optional semi-synchronous replication; an operator promotes replicas
set:
  semi-sync: { default: "0", values: ["0", "1"], about: whether a commit waits until a replica has received it }
  semi-sync-timeout: { default: "10000", about: how long a commit waits in milliseconds }
  replica-delay: { default: "0", about: "how many seconds replicas wait before they apply a commit (MASTER_DELAY)" }
  backup-of: { default: primary, values: [primary, replica], about: "which node to back up: the initial primary, or the replica n2" }
  transaction-reads:
    default: plain
    values: [plain, for-update]
    about: "whether transactions read with `FOR UPDATE`"
  value-size: { about: "the number of bytes of padding that the server adds to each key's row" }
  options: { about: "extra server options, such as `--sync-binlog=0`" }
survives: power-failure
run: sh {folder}/operator.sh start [{options}...]
check: sh {folder}/check.sh [{options}...]
one-by-one: first-start
before: ["sh {folder}/operator.sh prepare"]
# The first start creates the tables and sets up replication, so crash images begin after it.
after: ["sh {folder}/operator.sh check-setup"]
on-disk: { log: "ib_logfile*", data: "splitbrain/*.ibd", metadata: ibdata1 }
version: mariadbd --version
console: env MYSQL_PWD={cluster.password} mariadb -h {client.host} -P {client.port} -u splitbrain splitbrain
package: mariadb
client-port: 3306

status: { driver: status }
role: /role
epoch: /promotions
applied: /applied
committed: /received
# No consensus: an operator promotes, and a replica can drop what it has received.
invariants: []
seconds-behind: /behind
failover: operator
promote: { command: "sh {folder}/operator.sh promote {n1.folder}/.." }
backup: sh {folder}/backup.sh
refuses:
  wipe: an operator would have to copy the data of the primary again

driver: splitbrain-mariadb --transaction-reads {transaction-reads}
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append, transaction]
conformance:
  - set: { transaction-reads: for-update }
    loads: [compare-and-set, deletes, set, increment, append, bounded-reads]
  # No `bank`: at this level an absent row is not locked, so a read can find half of the new accounts.
  - { set: { transaction-reads: for-update, options: --transaction-isolation=READ-COMMITTED }, loads: [compare-and-set] }
  - { consistency: read-committed, loads: [transactions] }

include: [operator.sh, dialect.sh, backup.sh, check.sh, my.cnf, tables.sh, tables.sql, grants.sql, lead.sql]
vars:
  DIR: "{folder}"
  FIRST_DIR: "{n1.folder}"
  PROGRAM: mariadbd
  NODE: "{node}"
  PASSWORD: "{cluster.password}"
  HOST: "{client.host}"
  PORT: "{client.port}"
  PEERS: "{others.node}={others.dial}..."
  SEMI_SYNC: "{semi-sync}"
  REPLICA_DELAY: "{replica-delay}"
  VALUE_SIZE: "{value-size}"
  BACKUP_OF: "{backup-of}"
  REPLICA_HOST: "{next.client.host}"
  REPLICA_PORT: "{next.client.port}"

explore:
  set:
    transaction-reads: for-update
    # Otherwise a power cut makes a replica forget its primary.
    options: --sync-master-info=1 --sync-relay-log=1 --sync-relay-log-info=1
  guarantees:
    - name: semi-synchronous
      nodes: [3]
      set: { semi-sync: 1, semi-sync-timeout: 3600000 }
      except: { disk-flip: an operator has to copy a damaged replica again }
    - { name: alone, nodes: [1] }

# docs/bugs.md describes these.
bugs:
  - { symptoms: no-crash, tests: [crash-images], log: prepared transactions! It means, versions: ["10.11"], issue: a kill during a shutdown leaves a prepared transaction }
  - { symptoms: no-crash, under: [disk-torn], log: Aria recovery failed, versions: ["10.11"], issue: a system table does not survive a torn write }
  - { symptoms: came-back, tests: [semi-synchronous.disk-errors], under: [disk-error], versions: ["10.11"], issue: a replica hangs when a write to its relay log fails }
  - symptoms: lost-write
    under: [disk-error, power-failure]
    log: Buffered log writes
    artifact: true
    issue: MariaDB cannot bypass the page cache on Splitbrain's file layer, as it does on ext4
  - symptoms: [serving, divergence]
    versions: ["10.11"]
    under: [reset]
    log: Master server does not read semi-sync messages
    issue: a commit waits for the semi-synchronous timeout if its acknowledgements are lost
  - { symptoms: serving, under: [disk-torn], log: bogus data in log event, versions: ["10.11"], issue: a replica cannot read past a torn event in the binary log }
  - symptoms: came-back
    versions: ["10.11"]
    under: [kill]
    log: Could not find target log during relay log initialization
    issue: a kill leaves relay-log.info pointing to a purged relay log
