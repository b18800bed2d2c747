#!/bin/sh
# Does what a human operator would do on one node: operator.sh COMMAND [ARGUMENT...]
# The file `leads` marks a node that is, or last ran as, the primary.
set -eu
. "${0%/*}/vars.sh"
if [ "$(id -u)" = 0 ]; then
    chown -h mysql "$DIR/tables.sql" "$DIR"
    exec setpriv --reuid=mysql --regid=mysql --init-groups --pdeathsig=KILL sh "$0" "$@"
fi
cd "$DIR"
export MYSQL_PWD="$PASSWORD"

# query HOST PORT STATEMENTS: prints the result without its header line.
query() {
    printf '%s\n' "$3" | mariadb --no-defaults --connect-timeout=2 -h "$1" -P "$2" -u operator -B | sed 1d
}

# Prints one line `NODE HOST PORT` for each other node.
peers() {
    for peer in $PEERS; do echo "$peer"; done | tr '=:' '  '
}

# follow NODE: prints the statements that make this server a replica of NODE.
follow() {
    peers | while read -r node host port; do
        [ "$node" != "$1" ] || echo "CHANGE MASTER TO MASTER_HOST='$host', MASTER_PORT=$port," \
            "MASTER_USER='operator', MASTER_PASSWORD='$MYSQL_PWD'," \
            "MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1," \
            "MASTER_HEARTBEAT_PERIOD=1, MASTER_DELAY=$REPLICA_DELAY;"
    done
    echo "START SLAVE;"
}

# Prints the name of another node that is a primary, if there is one.
primary() {
    peers | while read -r node host port; do
        [ "$(query "$host" "$port" 'SELECT @@read_only')" != 0 ] || echo "$node"
    done | head -n 1
}

# Restarts replication on all replicas: from the node $new, or from the old primary if that is empty.
rejoin() {
    for node in n*; do
        [ -e "$node/leads" ] || sh "$PWD/$node/operator.sh" join "$new" || true
    done
}

case $1 in
prepare)
    mkdir tmp
    if [ "$NODE" = n1 ]; then
        # A starting server deletes all temporary tables in TMPDIR, including those of other servers.
        TMPDIR=$DIR/tmp mariadb-install-db --no-defaults --datadir="$DIR/new" --skip-test-db
        touch leads
    else
        cp -r ../n1/new new
    fi
    cp -r new data
    ;;
start)
    shift
    # `promote` checks the age of this file.
    touch -c leads
    primary=$(primary)
    if [ -e leads ] && [ -n "$primary" ]; then
        # A replaced primary may have commits that no other node has. It starts again without data,
        # and replays the binary log of the new primary.
        rm -r leads data
        cp -r new data
    fi
    cp tables.sql init.sql
    if [ -e leads ]; then
        # The very first commit must not wait for a replica.
        [ -d data/splitbrain ] || echo "INSERT INTO splitbrain.promotions VALUES ();" >>init.sql
        cat lead.sql >>init.sql
    elif [ ! -e data/master.info ]; then
        follow "$primary" >>init.sql
    fi
    exec mariadbd --defaults-file="$DIR/my.cnf" "$@"
    ;;
backup)
    [ "$BACKUP_OF" = primary ] || HOST=$REPLICA_HOST PORT=$REPLICA_PORT
    # The dump is restored to a separate server on a Unix socket, whose path must be short.
    copy=$(mktemp -d)
    trap 'rm -r "$copy"' EXIT
    {
        mariadb-dump --no-defaults -h "$HOST" -P "$PORT" -u operator --single-transaction splitbrain >"$copy/dump"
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
    # Stops receiving, applies the relay log, and prints the last sequence number.
    query "$HOST" "$PORT" 'STOP SLAVE IO_THREAD'
    received=$(query "$HOST" "$PORT" 'SHOW SLAVE STATUS\G' | sed -n 's/^ *Gtid_IO_Pos: //p')
    [ -n "$received" ]
    [ "$(query "$HOST" "$PORT" "SELECT MASTER_GTID_WAIT('$received', 10)")" = 0 ]
    echo "${received##*-}"
    ;;
lead)
    query "$HOST" "$PORT" \
        "STOP SLAVE; RESET SLAVE ALL; INSERT INTO splitbrain.promotions VALUES (); $(cat lead.sql)"
    touch leads
    ;;
join)
    query "$HOST" "$PORT" "STOP SLAVE; $(follow "$2")"
    ;;
promote)
    touch promotion
    cd ..
    new=
    trap rejoin EXIT
    # In parallel, because a replica with an unreachable primary takes seconds to stop.
    replicas=$(
        for node in n*; do
            [ -e "$node/leads" ] ||
                { received=$(sh "$PWD/$node/operator.sh" leave) || received=none; echo "$received $node"; } &
        done
        wait
    )
    silent=$(echo "$replicas" | sed -n 's/^none //p')
    if [ "$SEMI_SYNC" = 1 ] && [ -n "$silent" ]; then
        # That replica may be the only one with an acknowledged commit.
        echo "$silent does not answer, so no replica is promoted" >&2
        exit 1
    fi
    # The old primary may have restarted in the meantime.
    if [ -n "$(find n*/leads -newer "$NODE/promotion")" ]; then
        echo "the old primary has started again, so no replica is promoted" >&2
        exit 1
    fi
    most_advanced=$(echo "$replicas" | grep -v ^none | sort -rn | sed -n '1s/.* //p')
    sh "$PWD/$most_advanced/operator.sh" lead
    new=$most_advanced
    ;;
esac
