# MariaDB 10.5 and later with Galera: every node accepts writes. Sources: "Galera Cluster" in the manual
# (https://mariadb.com/kb), MariaDB's script galera_recovery, and experiments. A server advertises its
# listen address, so each needs its own network namespace.
name: galera
about: MariaDB with Galera; every node accepts writes
set:
  flush:
    default: "1"
    values: ["0", "1", "2"]
    about: "innodb_flush_log_at_trx_commit: 0 writes the log once a second, and not at every commit"
  flush-every:
    default: "1"
    about: "innodb_flush_log_at_timeout: seconds between log writes with `flush: 0`"
  sync-wait:
    default: "0"
    about: "wsrep_sync_wait: with 1, reads wait until the node has applied what was committed before"
  transaction-reads:
    default: plain
    values: [plain, for-update]
    about: "whether transactions read with `FOR UPDATE`"
  options: { about: "extra server options, such as `--innodb-snapshot-isolation=ON`" }
survives: power-failure
run: sh {folder}/start.sh [{options}...]
first: --wsrep-new-cluster
one-by-one: first-start
# A joining server needs two more ports, for full (SST) and incremental (IST) state transfer.
ports: [sst, ist]
before: ["sh {folder}/prepare.sh"]
links: namespaces
timeouts: { start: 50s }
on-disk: { log: "ib_logfile*", data: "splitbrain/*.ibd", metadata: grastate.dat }
version: mariadbd --version
console: env MYSQL_PWD={cluster.password} mariadb -h {client.host} -P {client.port} -u splitbrain splitbrain
package: galera

ready: { driver: status }
driver: splitbrain-mariadb --transaction-reads {transaction-reads}
can: [compare-and-set, delete, atomic-list, local-read, increment, list-append, transaction]
conformance:
  - { set: { transaction-reads: for-update } }
  - { consistency: read-committed, loads: [transactions] }

include: [prepare.sh, start.sh, my.cnf, init.sql]
vars: { DIR: "{folder}", NODE: "{node}", MEMBERS: "{all.peer}" }

explore:
  set: { sync-wait: 1, transaction-reads: for-update }
  guarantees:
    # Locks are local to a node, so transactions at different nodes are not serializable.
    - nodes: [3]
      workloads: [register, set, deletes, counter, unique-ids]
      except:
        "* of majority": an operator has to restart a cluster that has lost its majority

# docs/bugs.md describes this.
bugs:
  - { symptoms: no-crash, log: Trying to add self addr, versions: ["10.11"], issue: a server that restarts before its peers notice its crash fails to start }
