#!/bin/sh
# Does what a human operator would do on one node: operator.sh COMMAND [ARGUMENT...]
set -eu
. "${0%/*}/vars.sh"
# Debian does not put the server programs on PATH.
command -v postgres >/dev/null || PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
# PostgreSQL refuses to run as root.
if [ "$(id -u)" = 0 ]; then
    user=$(id -un postgres 2>/dev/null || echo nobody)
    chown "$user" "$DIR"
    exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --pdeathsig=KILL sh "$0" "$@"
fi
cd "$DIR"
export PGCONNECT_TIMEOUT=2 PGPASSWORD="$PASSWORD"

# query HOST PORT SQL
query() {
    psql -X -A -t -h "$1" -p "$2" -U postgres -c "$3" </dev/null
}

# Copies the configuration into the data directory, in the terms of its version.
configure() {
    cp postgresql.conf data
    if [ -n "$RECOVERY" ]; then
        mkdir -p archive
        # The manual's example. A real archive is on another machine, and its command syncs the copy.
        printf '%s\n' "archive_mode = on" \
            "archive_command = 'test ! -f $DIR/archive/%f && cp %p $DIR/archive/%f'" >>data/postgresql.conf
    fi
    read -r version <data/PG_VERSION
    [ "$version" -ge 14 ] || sed -i /^recovery_init_sync_method/d data/postgresql.conf
    [ "$version" -ge 13 ] || sed -i 's/^wal_keep_size.*/wal_keep_segments = 16/' data/postgresql.conf
}

# Prints one line `NODE HOST PORT` for each other node.
peers() {
    for peer in $PEERS; do echo "$peer"; done | tr '=:' '  '
}

# A standby that is still connecting has no other timeout, so it would wait forever for a primary that has died.
KEEPALIVES='keepalives_idle=2 keepalives_interval=1 keepalives_count=3'

# follow NODE: makes this server a standby of NODE from its next start or reload. In a cascade, the WAL of
# n1 comes through another standby.
follow() {
    [ "$1" != n1 ] || set -- "$UPSTREAM"
    peers | while read -r node host port; do
        [ "$node" != "$1" ] ||
            echo "primary_conninfo = 'host=$host port=$port user=postgres application_name=$NODE $KEEPALIVES'"
    done >primary.conf
    touch data/standby.signal
}

# Prints `NODE HOST PORT` of another node that is a primary, if there is one.
primary() {
    peers | while read -r node host port; do
        [ "$(query "$host" "$port" 'SELECT pg_is_in_recovery()')" != f ] || echo "$node $host $port"
    done | head -n 1
}

# Restarts replication on all standbys: from the node $new, or from the old primary if that is empty.
rejoin() {
    for standby in */data/standby.signal; do
        sh "$PWD/${standby%%/*}/operator.sh" join "$new" || true
    done
}

case $1 in
prepare)
    if [ "$NODE" = n1 ] && [ $# = 2 ]; then
        cp -a "$2" data
    elif [ "$NODE" = n1 ]; then
        # The method `password` leaves the hashing to the server, so clients reconnect quickly.
        if [ -n "$PASSWORD" ]; then method=password; else method=trust; fi
        echo "${PASSWORD:-unused}" | initdb -D data -U postgres -A "$method" --pwfile=/dev/stdin \
            -E UTF8 --no-locale --data-checksums --no-sync
        # Under the fault `packet`, standbys connect from addresses of their own.
        sed -i 's|127.0.0.1/32|127.0.0.0/8|' data/pg_hba.conf
    else
        pg_basebackup -D data -h "$FIRST_HOST" -p "$FIRST_PORT" -U postgres -c fast --no-sync
        follow n1
    fi
    ;;
tables)
    query "$HOST" "$PORT" '
        CREATE TABLE IF NOT EXISTS pairs (key text COLLATE "C" PRIMARY KEY, value bigint);
        CREATE TABLE IF NOT EXISTS lists (key text PRIMARY KEY, items bigint[])'
    # Values are integers, so the padding has its own column. External storage is not compressed.
    [ -z "$VALUE_SIZE" ] || query "$HOST" "$PORT" "
        ALTER TABLE pairs ADD IF NOT EXISTS padding text GENERATED ALWAYS AS (lpad(value::text, $VALUE_SIZE, '0')) STORED;
        ALTER TABLE pairs ALTER padding SET STORAGE EXTERNAL"
    ;;
start)
    shift
    # `promote` checks the age of this file.
    [ -e data/standby.signal ] || touch primary-started
    # A node that was down may have missed a promotion.
    node=
    [ "$RETURN" = as-is ] || [ -z "$PEERS" ] || read -r node host port <<END || true
$(primary)
END
    if [ -n "$node" ]; then
        # A replaced primary discards the commits that the new one lacks. Before PostgreSQL 16,
        # pg_rewind notices a promotion only after the next checkpoint.
        if [ ! -e data/standby.signal ]; then
            configure
            # Before PostgreSQL 13, pg_rewind does not recover from a crash by itself.
            [ "$version" -ge 13 ] || postgres --single -D data postgres </dev/null
            query "$host" "$port" CHECKPOINT
            pg_rewind -D data --no-sync \
                --source-server="host=$host port=$port user=postgres dbname=postgres"
        fi
        follow "$node"
    fi
    # pg_basebackup and pg_rewind copy the primary's configuration.
    configure
    exec postgres -D data -h "$HOST" -p "$PORT" "$@"
    ;;
vacuum)
    read -r node host port <<END || true
$(primary)
END
    query "${host:-$HOST}" "${port:-$PORT}" 'VACUUM FULL pairs, lists'
    ;;
files)
    query "$HOST" "$PORT" "SELECT pg_relation_filenode('pairs')"
    ;;
backup)
    # The copy runs as a separate server on a Unix socket, whose path must be short.
    copy=$(mktemp -d)
    {
        pg_basebackup -D "$copy/data" -h "$HOST" -p "$PORT" -U postgres -c fast --no-sync
        pg_ctl start -D "$copy/data" -l "$copy/log" \
            -o "-c listen_addresses= -c unix_socket_directories=$copy -c synchronous_standby_names="
    } >backup.log 2>&1 || { cat backup.log "$copy/log"; exit 1; }
    psql -X -A -t -F ' ' -h "$copy" -p "$PORT" -U postgres -c 'SELECT key, value FROM pairs' </dev/null
    pg_ctl stop -s -m immediate -D "$copy/data"
    rm -r "$copy"
    ;;
save)
    # A standby may be behind, so we back up the primary.
    read -r node host port <<END || true
$(primary)
END
    pg_basebackup -D "$2" -h "${host:-$HOST}" -p "${port:-$PORT}" -U postgres -c fast --no-sync
    ;;
base-backup)
    rm -rf base
    pg_basebackup -D base -h "$HOST" -p "$PORT" -U postgres -c fast --no-sync
    ;;
recover)
    # Notes the time, makes a change that stands for an accident, and recovers the state before it.
    moment=$(query "$HOST" "$PORT" "SELECT now() AT TIME ZONE 'UTC'")
    query "$HOST" "$PORT" 'CREATE TABLE accident ()' >backup.log
    case $RECOVERY in
    to-time) target=$moment+00 ;;
    to-time-without-zone) target=$moment ;;
    to-end-of-archive) target= ;;
    esac

    # Only finished segments are archived. A recovery with a target fails if the archive ends before it.
    if [ -n "$target" ]; then
        segment=$(query "$HOST" "$PORT" 'SELECT pg_walfile_name(pg_switch_wal())')
        until [ -e "data/pg_wal/archive_status/$segment.done" ]; do sleep 0.05; done
    fi

    # The time zone is that of a server east of Greenwich.
    socket=$(mktemp -d)
    trap 'pg_ctl stop -s -m immediate -D base; rm -r "$socket"' EXIT
    cat >>base/postgresql.conf <<END
listen_addresses = ''
unix_socket_directories = '$socket'
synchronous_standby_names = ''
archive_mode = off
timezone = 'Europe/Berlin'
restore_command = 'cp $DIR/archive/%f %p'
recovery_target_time = '$target'
recovery_target_action = promote
END
    touch base/recovery.signal
    pg_ctl start -s -D base -l recovery.log || { cat recovery.log; exit 1; }
    # The server accepts reads before its recovery has ended.
    while :; do
        recovering=$(query "$socket" "$PORT" 'SELECT pg_is_in_recovery()') || { cat recovery.log; exit 1; }
        [ "$recovering" = t ] || break
        sleep 0.05
    done

    if [ -n "$(query "$socket" "$PORT" "SELECT to_regclass('accident')")" ]; then
        echo "the recovery did not stop before the accident" >&2
        exit 1
    fi
    query "$socket" "$PORT" "SELECT key || ' ' || value FROM pairs"
    ;;
leave)
    # Stops receiving WAL, so that this standby confirms no more commits, and prints its position.
    echo "primary_conninfo = ''" >>primary.conf
    pg_ctl reload -s -D data
    until [ "$(query "$HOST" "$PORT" 'SELECT count(*) FROM pg_stat_wal_receiver')" = 0 ]; do
        sleep 0.02
    done
    query "$HOST" "$PORT" "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0'"
    ;;
join)
    if [ -n "$2" ]; then follow "$2"; else sed -i "/''/d" primary.conf; fi
    pg_ctl reload -s -D data
    ;;
promote)
    touch promotion
    # The parent of all nodes' directories, so this works only on one machine.
    cd "$2"
    new=
    trap rejoin EXIT
    standbys=
    for standby in */data/standby.signal; do
        node=${standby%%/*}
        if received=$(timeout 5 sh "$PWD/$node/operator.sh" leave); then
            standbys="$standbys$received $node;"
        elif [ -n "$SYNCHRONOUS" ]; then
            # That standby may be the only one with an acknowledged commit.
            echo "$node does not answer, so no other standby is promoted" >&2
            exit 1
        fi
    done
    # The old primary may have restarted in the meantime.
    if [ -n "$(find ./*/primary-started -newer "$NODE/promotion")" ]; then
        echo "the old primary has started again, so no standby is promoted" >&2
        exit 1
    fi
    # The most advanced standby has every commit that any standby has confirmed.
    most_advanced=$(echo "$standbys" | tr ';' '\n' | sort -rn | sed -n '1s/.* //p')
    pg_ctl promote -s -D "$PWD/$most_advanced/data"
    new=$most_advanced
    ;;
esac
