# MariaDB 10.5 and later with Galera: every node takes writes. Sources: the pages "Galera Cluster" of the
# manual (https://mariadb.com/kb), the script galera_recovery of MariaDB, and runs. A server tells the
# others the address at which it listens, so each has a network of its own.
name: galera
about: MariaDB with Galera; every node takes writes
set:
  flush:
    default: "1"
    values: ["0", "1", "2"]
    about: "innodb_flush_log_at_trx_commit: 0 writes the log once a second, and not at every commit"
  flush-every:
    default: "1"
    about: "innodb_flush_log_at_timeout: after how many seconds the log is written with `flush: 0`"
  sync-wait:
    default: "0"
    about: "wsrep_sync_wait: with 1, reads wait until the node has applied what was committed before"
  transaction-reads:
    default: plain
    values: [plain, for-update]
    about: "whether transactions read with `FOR UPDATE`"
  options: { about: "more options for the servers, such as `--innodb-snapshot-isolation=ON`" }
run: sh {folder}/start.sh {all.peer}
first: --wsrep-new-cluster
one-by-one: true
# A joining server gets a copy of the data at a port of its own, or what it lacks at another. Processes
# that sleep have the addresses for them.
sidecars: { copy: sleep infinity, rest: sleep infinity }
before: ["sh {folder}/prepare.sh"]
links: namespaces
start-timeout: 50s
on-disk: { log: "ib_logfile*", data: "splitbrain/*.ibd", metadata: grastate.dat }
version: mariadbd --version
console: env MYSQL_PWD={cluster.password} mariadb -h {client.host} -P {client.port} -u splitbrain splitbrain
install: "install it: scripts/install-targets.sh galera"

ready: { driver: status }
driver: splitbrain-mariadb --transaction-reads {transaction-reads}
can: [compare-and-set, delete, atomic-list, local-read, increment, list-append, transaction]

files:
  my.cnf: |
    [mariadbd]
    bind-address = {client.host}
    port = {client.port}
    datadir = {folder}/data
    socket = {folder}/socket
    tmpdir = {folder}/tmp
    pid-file = {folder}/pid
    init-file = {folder}/init.sql
    skip-name-resolve
    binlog-format = ROW
    innodb-autoinc-lock-mode = 2
    innodb-flush-log-at-trx-commit = {flush}
    innodb-flush-log-at-timeout = {flush-every}
    innodb-buffer-pool-size = 32M
    innodb-log-file-size = 16M
    wsrep-on = ON
    wsrep-provider = /usr/lib/galera/libgalera_smm.so
    wsrep-cluster-name = splitbrain
    wsrep-node-name = {node}
    wsrep-node-address = {peer.host}
    wsrep-sync-wait = {sync-wait}
    wsrep-sst-method = rsync
    wsrep-sst-receive-address = {copy.client}
    wsrep-provider-options = "gmcast.listen_addr=tcp://{peer}; ist.recv_addr={rest.client}; gcache.size=32M; gcache.recover=yes; evs.keepalive_period=PT0.3S; evs.inactive_check_period=PT0.3S; evs.suspect_timeout=PT1.5S; evs.inactive_timeout=PT3S; evs.install_timeout=PT3S"
  # The first server makes the tables, and the others get them with its data.
  init.sql: |
    SET wsrep_on = 0;
    CREATE DATABASE IF NOT EXISTS splitbrain CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
    CREATE TABLE IF NOT EXISTS splitbrain.pairs (name VARCHAR(99) PRIMARY KEY, value BIGINT);
    CREATE TABLE IF NOT EXISTS splitbrain.lists (name VARCHAR(99) PRIMARY KEY, items LONGTEXT);
    CREATE TABLE IF NOT EXISTS splitbrain.promotions (number BIGINT AUTO_INCREMENT PRIMARY KEY);
    CREATE USER IF NOT EXISTS splitbrain@'%' IDENTIFIED BY '{cluster.password}';
    GRANT ALL PRIVILEGES ON *.* TO splitbrain@'%';
    SET wsrep_on = 1;
  prepare.sh: |
    set -e
    mkdir {folder}/data {folder}/tmp
    [ "$(id -u)" != 0 ] || chown mysql {folder}/init.sql {folder}/data {folder}/tmp {folder}
    # A server that starts removes the temporary tables of others that share its folder for them.
    [ {node} != n1 ] || TMPDIR={folder}/tmp mariadb-install-db --no-defaults --datadir={folder}/data --skip-test-db \
        $([ "$(id -u)" != 0 ] || echo --user=mysql)
  start.sh: |
    if [ "$(id -u)" = 0 ]; then
        exec setpriv --reuid=mysql --regid=mysql --init-groups --pdeathsig=KILL sh "$0" "$@"
    fi
    cd {folder}
    address=--wsrep-cluster-address=gcomm://$1
    shift
    if [ -e data/grastate.dat ]; then
        # After a crash only InnoDB knows what was committed last.
        answer=$(mariadbd --defaults-file={folder}/my.cnf "$address" --wsrep-recover --disable-log-error 2>&1)
        position=$(echo "$answer" | sed -n 's/.*Recovered position: *//p')
        # A server that starts without its position can lose commits.
        [ -n "$position" ] || { echo "$answer" >&2; exit 1; }
        set -- "$@" --wsrep-start-position="$position"
    fi
    exec mariadbd --defaults-file={folder}/my.cnf "$address" "$@" {options}...
