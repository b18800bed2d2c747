# PostgreSQL 14 and later: a primary and standbys with streaming replication. No program promotes a
# standby; operator.sh does what a person would do by hand. Sources: the chapter "High Availability, Load
# Balancing, and Replication" of the manual, and its page of pg_rewind.
name: postgres
about: PostgreSQL with streaming replication; an operator promotes standbys
set:
  synchronous:
    about: "synchronous_standby_names, such as `ANY 1 (n1, n2, n3)`; replication is asynchronous without it"
  commit:
    default: "on"
    values: ["on", "off", local, remote_write, remote_apply]
    about: "synchronous_commit; with `off` the primary acknowledges before its disk has a write"
  return:
    default: rewind
    values: [rewind, as-is]
    about: how a primary comes back when a standby was promoted meanwhile
  isolation:
    default: read-committed
    values: [serializable, repeatable-read, read-committed]
    about: the isolation level of transactions
  options: { about: "more options for the servers, such as `-c fsync=off`" }
run: sh {folder}/operator.sh start
one-by-one: true
before: ["sh {folder}/operator.sh prepare"]
after: ["sh {folder}/operator.sh tables"]
# The fast shutdown; SIGTERM would wait for the clients.
stop: SIGINT
exits: [0]
crash: ["PANIC:", "TRAP:"]
# The database `postgres` has the number 5 since version 15.
on-disk: { log: "pg_wal/0*", data: "base/5/*", metadata: global/pg_control }
version: >-
  sh -c 'PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1); postgres --version'
console: env PGPASSWORD={cluster.password} psql -h {client.host} -p {client.port} -U postgres
install: "install it: scripts/install-targets.sh postgres"

status: { driver: status }
role: /role
epoch: /timeline
applied: /applied
committed: /received
seconds-behind: /behind
promote: { command: "sh {folder}/operator.sh promote" }
backup: sh {folder}/operator.sh backup
refuses:
  wipe: an operator would have to copy the data of the primary again

driver: splitbrain-postgres --isolation {isolation}
can: [compare-and-set, delete, atomic-list, local-read, bounded-read, increment, list-append, transaction]

files:
  postgresql.conf: |
    listen_addresses = '{client.host}'
    port = {client.port}
    unix_socket_directories = ''
    dynamic_shared_memory_type = mmap
    shared_buffers = 32MB
    cluster_name = '{node}'
    synchronous_standby_names = '{synchronous}'
    synchronous_commit = {commit}
    wal_keep_size = 256MB
    wal_sender_timeout = 5s
    wal_receiver_timeout = 5s
    wal_retrieve_retry_interval = 500ms
    # Before a recovery all files are synced; one by one this takes seconds.
    recovery_init_sync_method = syncfs
    include_if_exists = '{folder}/primary.conf'
  operator.sh: |
    # What the operator does at the machine of {node}: sh operator.sh COMMAND
    set -eu
    # Debian keeps the programs of the server outside of PATH.
    PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -V | tail -n 1)
    # They refuse to run as root.
    if [ "$(id -u)" = 0 ]; then
        chown postgres {folder}
        exec setpriv --reuid=postgres --regid=postgres --init-groups --pdeathsig=KILL sh "$0" "$@"
    fi
    cd {folder}
    export PGCONNECT_TIMEOUT=2 PGPASSWORD={cluster.password}

    # ask HOST PORT QUERY
    ask() {
        psql -X -A -t -h "$1" -p "$2" -U postgres -c "$3" </dev/null
    }

    # follow NODE: from its next start or reload on, this server is a standby of that node.
    follow() {
        while read -r node host port; do
            [ "$node" != "$1" ] ||
                echo "primary_conninfo = 'host=$host port=$port user=postgres application_name={node}'"
        done >primary.conf <<END
    {others.node} {others.dial.host} {others.dial.port}
    END
        touch data/standby.signal
    }

    # The other node that is a primary, and its address.
    primary() {
        while read -r node host port; do
            [ "$(ask "$host" "$port" 'SELECT pg_is_in_recovery()')" != f ] || echo "$node $host $port"
        done <<END | head -n 1
    {others.node} {others.dial.host} {others.dial.port}
    END
    }

    case $1 in
    prepare)
        if [ {node} = n1 ]; then
            # The method `password` leaves the hashing to the server, so clients reconnect quickly.
            echo "$PGPASSWORD" | initdb -D data -U postgres -A password --pwfile=/dev/stdin \
                -E UTF8 --no-locale --data-checksums --no-sync
        else
            pg_basebackup -D data -h {n1.client.host} -p {n1.client.port} -U postgres -c fast --no-sync
            follow n1
        fi
        ;;
    tables)
        ask {client.host} {client.port} '
            CREATE TABLE IF NOT EXISTS pairs (key text COLLATE "C" PRIMARY KEY, value bigint);
            CREATE TABLE IF NOT EXISTS lists (key text PRIMARY KEY, items bigint[])'
        ;;
    start)
        # The operator looks at the age of this file before a standby is promoted.
        [ -e data/standby.signal ] || touch primary-started
        # Whoever was down may have missed a promotion.
        node=
        [ {return} = as-is ] || read -r node host port <<END || true
    $(primary)
    END
        if [ -n "$node" ]; then
            # What a replaced primary has and the new one has not is taken back. Before PostgreSQL 16,
            # pg_rewind sees a promotion only after the next checkpoint, and else does nothing.
            if [ ! -e data/standby.signal ]; then
                cp postgresql.conf data
                ask "$host" "$port" CHECKPOINT
                pg_rewind -D data --no-sync \
                    --source-server="host=$host port=$port user=postgres dbname=postgres"
            fi
            follow "$node"
        fi
        # pg_basebackup and pg_rewind copy the file of the primary.
        cp postgresql.conf data
        exec postgres -D data -h {client.host} -p {client.port} {options}...
        ;;
    backup)
        # The copy is a server of its own. It listens on a socket, whose path must be short.
        copy=$(mktemp -d)
        {
            pg_basebackup -D "$copy/data" -h {client.host} -p {client.port} -U postgres -c fast --no-sync
            pg_ctl start -D "$copy/data" -l "$copy/log" \
                -o "-c listen_addresses= -c unix_socket_directories=$copy -c synchronous_standby_names="
        } >backup.log 2>&1 || { cat backup.log "$copy/log"; exit 1; }
        psql -X -A -t -F ' ' -h "$copy" -p {client.port} -U postgres -c 'SELECT * FROM pairs' </dev/null
        pg_ctl stop -s -m immediate -D "$copy/data"
        rm -r "$copy"
        ;;
    leave)
        # From now on this standby receives nothing, and confirms no commit of the old primary.
        echo "primary_conninfo = ''" >>primary.conf
        pg_ctl reload -s -D data
        until [ "$(ask {client.host} {client.port} 'SELECT count(*) FROM pg_stat_wal_receiver')" = 0 ]; do
            sleep 0.02
        done
        ask {client.host} {client.port} \
            "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'"
        ;;
    join)
        # Without a new primary, this standby follows the old one again.
        if [ -n "$2" ]; then follow "$2"; else sed -i "/''/d" primary.conf; fi
        pg_ctl reload -s -D data
        ;;
    promote)
        touch promotion
        cd ..
        # In the end the standbys follow somebody again, even if none of them is promoted.
        new=
        trap 'for standby in */data/standby.signal; do
            sh "$PWD/${standby%%/*}/operator.sh" join "$new" || true
        done' EXIT
        standbys=
        for standby in */data/standby.signal; do
            node=$(dirname "$(dirname "$standby")")
            if received=$(timeout 5 sh "$PWD/$node/operator.sh" leave); then
                standbys="$standbys$received $node;"
            elif [ -n "{synchronous}" ]; then
                # It may be the only one that has an acknowledged commit.
                echo "$node does not answer, so no other standby is promoted" >&2
                exit 1
            fi
        done
        # A silent standby takes seconds, and the old primary may be back by now.
        if [ -n "$(find */primary-started -newer {node}/promotion)" ]; then
            echo "the old primary has started again, so no standby is promoted" >&2
            exit 1
        fi
        # The standby that has received most has everything that any standby has confirmed.
        most=$(echo "$standbys" | tr ';' '\n' | sort -rn | sed -n '1s/.* //p')
        pg_ctl promote -s -D "$PWD/$most/data"
        new=$most
        ;;
    esac
