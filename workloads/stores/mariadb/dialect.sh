# shellcheck shell=sh
# The commands in which MariaDB differs from MySQL. Sourced by the other scripts, after vars.sh.
if [ "$(id -u)" = 0 ]; then
    user=$(id -un mysql 2>/dev/null || echo nobody)
    chown -h "$user" "$DIR/tables.sql" "$DIR"
    exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --pdeathsig=KILL sh "$0" "$@"
fi
export MYSQL_PWD="$PASSWORD"
# The packages may have been unpacked anywhere.
base=$(dirname "$(command -v mariadbd)")/..

# query HOST PORT STATEMENTS: prints the result without its header line.
query() {
    printf '%s\n' "$3" | mariadb --no-defaults --connect-timeout=2 -h "$1" -P "$2" -u operator -B | sed 1d
}

# Creates the empty data directory that copy_empty_data copies.
initialize() {
    if [ "$NODE" = n1 ]; then
        # A starting server deletes all temporary tables in TMPDIR, including those of other servers.
        TMPDIR=$DIR/tmp mariadb-install-db --no-defaults --basedir="$base" --datadir="$DIR/new" --skip-test-db
    else
        cp -r "$FIRST_DIR/new" new
    fi
}

copy_empty_data() {
    cp -r new/. data
}

# change_source HOST PORT: prints the statement that sets the server from which this one replicates.
change_source() {
    echo "CHANGE MASTER TO MASTER_HOST='$1', MASTER_PORT=$2," \
        "MASTER_USER='operator', MASTER_PASSWORD='$PASSWORD'," \
        "MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1," \
        "MASTER_HEARTBEAT_PERIOD=1, MASTER_DELAY=$REPLICA_DELAY;"
}

# Waits until this replica has applied all that it has received, and prints its last sequence number.
apply_relay_log() {
    received=$(query "$HOST" "$PORT" 'SHOW SLAVE STATUS\G' | sed -n 's/^ *Gtid_IO_Pos: //p')
    [ -n "$received" ]
    [ "$(query "$HOST" "$PORT" "SELECT MASTER_GTID_WAIT('$received', 10)")" = 0 ]
    echo "${received##*-}"
}
