# MariaDB 10.6.19, 10.11.9 or later: a primary and replicas with GTIDs. No program promotes a replica; operator.sh
# does what a person would do by hand. Sources: the pages "Semisynchronous Replication" and "Global
# Transaction ID" of the manual.
name: mariadb
about: MariaDB with GTIDs and, if wanted, semi-synchronous replication; an operator promotes replicas
set:
  semi-sync: { default: "0", values: ["0", "1"], about: whether a commit waits until a replica has received it }
  semi-sync-timeout: { default: "10000", about: for how many milliseconds it waits }
  replica-delay: { default: "0", about: "for how many seconds replicas wait before they apply a commit (MASTER_DELAY)" }
  backup-of: { default: primary, values: [primary, replica], about: "whether the first primary is backed up or n2, a replica" }
  transaction-reads:
    default: plain
    values: [plain, for-update]
    about: "whether transactions read with `FOR UPDATE`"
  options: { about: "more options for the servers, such as `--sync-binlog=0`" }
run: sh {folder}/operator.sh start
# Only the primary may wait for replicas, so the operator sets this variable after every start.
check: >-
  sh -c 'case $* in *semi?sync?master?enabled*) echo "the operator sets this option; help: use semi-sync=1" >&2; exit 1; esac'
  - [{options}...]
one-by-one: true
before: ["sh {folder}/operator.sh prepare"]
on-disk: { log: "ib_logfile*", data: "splitbrain/*.ibd", metadata: ibdata1 }
version: mariadbd --version
console: env MYSQL_PWD={cluster.password} mariadb -h {client.host} -P {client.port} -u splitbrain splitbrain
install: "install it: scripts/install-targets.sh mariadb"

status: { driver: status }
role: /role
epoch: /promotions
applied: /applied
committed: /received
seconds-behind: /behind
promote: { command: "sh {folder}/operator.sh promote" }
backup: sh {folder}/operator.sh backup
refuses:
  wipe: an operator would have to copy the data of the primary again

driver: splitbrain-mariadb --transaction-reads {transaction-reads}
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append, transaction]

files:
  my.cnf: |
    [mariadbd]
    bind-address = {client.host}
    port = {client.port}
    datadir = {folder}/data
    tmpdir = {folder}/tmp
    socket = socket
    pid-file = pid
    init-file = {folder}/init.sql
    server-id = {id}
    log-bin = binlog
    relay-log = relay
    log-slave-updates = 1
    binlog-format = ROW
    sync-binlog = 1
    gtid-strict-mode = 1
    read-only = 1
    skip-name-resolve
    slave-net-timeout = 5
    innodb-buffer-pool-size = 32M
    innodb-log-file-size = 16M
    rpl-semi-sync-slave-enabled = 1
    rpl-semi-sync-master-timeout = {semi-sync-timeout}
    rpl-semi-sync-master-wait-point = AFTER_SYNC
  # Every server makes the same tables for itself, outside of the replication.
  tables.sql: |
    SET sql_log_bin = 0;
    CREATE USER IF NOT EXISTS operator@'%' IDENTIFIED BY '{cluster.password}';
    GRANT ALL PRIVILEGES ON *.* TO operator@'%' WITH GRANT OPTION;
    CREATE DATABASE IF NOT EXISTS splitbrain CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
    CREATE TABLE IF NOT EXISTS splitbrain.pairs (name VARCHAR(99) PRIMARY KEY, value BIGINT);
    CREATE TABLE IF NOT EXISTS splitbrain.lists (name VARCHAR(99) PRIMARY KEY, items LONGTEXT);
    CREATE TABLE IF NOT EXISTS splitbrain.promotions (number BIGINT AUTO_INCREMENT PRIMARY KEY);
    # The clients have no right to write where others may only read.
    CREATE USER IF NOT EXISTS splitbrain@'%' IDENTIFIED BY '{cluster.password}';
    GRANT SELECT, INSERT, UPDATE, DELETE ON splitbrain.* TO splitbrain@'%';
    GRANT REPLICA MONITOR ON *.* TO splitbrain@'%';
    SET sql_log_bin = 1;
  # What makes a server the primary.
  lead.sql: |
    SET GLOBAL rpl_semi_sync_master_enabled = {semi-sync};
    SET GLOBAL read_only = 0;
  operator.sh: |
    # What the operator does at the machine of {node}: sh operator.sh COMMAND
    set -eu
    if [ "$(id -u)" = 0 ]; then
        chown -h mysql {folder}/tables.sql {folder}
        exec setpriv --reuid=mysql --regid=mysql --init-groups --pdeathsig=KILL sh "$0" "$@"
    fi
    cd {folder}
    export MYSQL_PWD={cluster.password}

    # ask HOST PORT STATEMENTS. The first line of an answer is a title.
    ask() {
        printf '%s\n' "$3" | mariadb --no-defaults --connect-timeout=2 -h "$1" -P "$2" -u operator -B | sed 1d
    }

    # The statements that make this server a replica of a node.
    follow() {
        while read -r node host port; do
            [ "$node" != "$1" ] || echo "CHANGE MASTER TO MASTER_HOST='$host', MASTER_PORT=$port," \
                "MASTER_USER='operator', MASTER_PASSWORD='$MYSQL_PWD'," \
                "MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1," \
                "MASTER_HEARTBEAT_PERIOD=1, MASTER_DELAY={replica-delay};"
        done <<END
    {others.node} {others.dial.host} {others.dial.port}
    END
        echo "START SLAVE;"
    }

    # The other node that is a primary.
    primary() {
        while read -r node host port; do
            [ "$(ask "$host" "$port" 'SELECT @@read_only')" != 0 ] || echo "$node"
        done <<END | head -n 1
    {others.node} {others.dial.host} {others.dial.port}
    END
    }

    case $1 in
    prepare)
        mkdir tmp
        if [ {node} = n1 ]; then
            # A server that starts removes the temporary tables of others that share its folder for them.
            TMPDIR={folder}/tmp mariadb-install-db --no-defaults --datadir={folder}/new --skip-test-db
            touch leads
        else
            cp -r ../n1/new new
        fi
        cp -r new data
        ;;
    start)
        # The operator looks at the age of this file before a replica is promoted.
        touch -c leads
        primary=$(primary)
        if [ -e leads ] && [ -n "$primary" ]; then
            # A replaced primary may have what nobody else has. It begins again without data, and gets
            # everything from the binary log of the new one.
            rm -r leads data
            cp -r new data
        fi
        cp tables.sql init.sql
        if [ -e leads ]; then
            # The first commit of all must not wait for a replica.
            [ -d data/splitbrain ] || echo "INSERT INTO splitbrain.promotions VALUES ();" >>init.sql
            cat lead.sql >>init.sql
        elif [ ! -e data/master.info ]; then
            follow "$primary" >>init.sql
        fi
        exec mariadbd --defaults-file={folder}/my.cnf {options}...
        ;;
    backup)
        set -- {client.host} {client.port}
        [ {backup-of} = primary ] || set -- {n2.client.host} {n2.client.port}
        # The copy is a server of its own. It listens on a socket, whose path must be short.
        copy=$(mktemp -d)
        trap 'rm -r "$copy"' EXIT
        {
            mariadb-dump --no-defaults -h "$1" -P "$2" -u operator --single-transaction splitbrain >"$copy/dump"
            cp -r new "$copy/data"
        } 2>backup.log || { cat backup.log; exit 1; }
        mariadbd --no-defaults --datadir="$copy/data" --tmpdir="$copy" --socket="$copy/socket" \
            --skip-networking --skip-grant-tables 2>>backup.log &
        trap 'kill -9 $!; wait || true; rm -r "$copy"' EXIT
        restored() { mariadb --no-defaults --socket="$copy/socket" -u root -N "$@" 2>>backup.log; }
        until restored -e 'CREATE DATABASE splitbrain'; do sleep 0.1; done
        restored splitbrain <"$copy/dump"
        restored splitbrain -e "SELECT CONCAT(name, ' ', value) FROM pairs"
        ;;
    leave)
        # From now on this replica receives nothing. It applies what it has, and says how much that is.
        ask {client.host} {client.port} 'STOP SLAVE IO_THREAD'
        received=$(ask {client.host} {client.port} 'SHOW SLAVE STATUS\G' | sed -n 's/^ *Gtid_IO_Pos: //p')
        [ -n "$received" ]
        [ "$(ask {client.host} {client.port} "SELECT MASTER_GTID_WAIT('$received', 10)")" = 0 ]
        echo "${received##*-}"
        ;;
    lead)
        ask {client.host} {client.port} \
            "STOP SLAVE; RESET SLAVE ALL; INSERT INTO splitbrain.promotions VALUES (); $(cat lead.sql)"
        touch leads
        ;;
    join)
        # Without a new primary, this replica follows the old one again.
        ask {client.host} {client.port} "STOP SLAVE; $(follow "$2")"
        ;;
    promote)
        touch promotion
        cd ..
        # In the end the replicas follow somebody again, even if none of them is promoted.
        new=
        trap 'for node in n*; do
            [ -e "$node/leads" ] || sh "$PWD/$node/operator.sh" join "$new" || true
        done' EXIT
        # All at once: a replica whose primary is silent takes seconds to stop.
        replicas=$(
            for node in n*; do
                [ -e "$node/leads" ] ||
                    { received=$(sh "$PWD/$node/operator.sh" leave) || received=none; echo "$received $node"; } &
            done
            wait
        )
        silent=$(echo "$replicas" | sed -n 's/^none //p')
        if [ {semi-sync} = 1 ] && [ -n "$silent" ]; then
            # It may be the only one that has an acknowledged commit.
            echo "$silent does not answer, so no replica is promoted" >&2
            exit 1
        fi
        # A silent replica takes seconds, and the old primary may be back by now.
        if [ -n "$(find n*/leads -newer {node}/promotion)" ]; then
            echo "the old primary has started again, so no replica is promoted" >&2
            exit 1
        fi
        most=$(echo "$replicas" | grep -v ^none | sort -rn | sed -n '1s/.* //p')
        sh "$PWD/$most/operator.sh" lead
        new=$most
        ;;
    esac
