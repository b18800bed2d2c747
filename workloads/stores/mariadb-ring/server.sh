#!/bin/sh
# Sets up and starts one server: server.sh prepare | start [OPTION...] | follow
set -eu
. "${0%/*}/vars.sh"
if [ "$(id -u)" = 0 ]; then
    user=$(id -un mysql 2>/dev/null || echo nobody)
    chown -h "$user" "$DIR/tables.sql" "$DIR"
    exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --pdeathsig=KILL sh "$0" "$@"
fi
cd "$DIR"
# The packages may have been unpacked anywhere.
base=$(dirname "$(command -v mariadbd)")/..

query() {
    printf '%s\n' "$1" | MYSQL_PWD=$PASSWORD mariadb --no-defaults --connect-timeout=2 -h "$HOST" -P "$PORT" -u operator
}

case $1 in
prepare)
    mkdir tmp
    if [ "$NODE" = n1 ]; then
        # A starting server deletes all temporary tables in TMPDIR, including those of other servers.
        TMPDIR=$DIR/tmp mariadb-install-db --no-defaults --basedir="$base" --datadir="$DIR/new" --skip-test-db --innodb-log-file-size=16M
    fi
    cp -r "$FIRST_DIR/new" data
    case $PRIMARY_KEY in
    name) key="PRIMARY KEY (name)" ;;
    # The driver's statements stay the same, because they need not name an invisible column.
    auto-increment) key="id BIGINT AUTO_INCREMENT INVISIBLE PRIMARY KEY, UNIQUE (name)" ;;
    esac
    echo "CREATE TABLE IF NOT EXISTS splitbrain.pairs (name VARCHAR(99) NOT NULL, value BIGINT, $key);" >>tables.sql
    ;;
start)
    shift
    [ "$WRITERS" = all ] || [ "$WRITERS" = "$NODE" ] || set -- --read-only "$@"
    exec mariadbd --defaults-file="$DIR/my.cnf" "$@"
    ;;
follow)
    # This fails until all sources are connected, and is repeated.
    for source in $SOURCES; do
        node=${source%=*} address=${source#*=}
        [ "$node" != "$NODE" ] || continue
        [ -e "data/master-$node.info" ] || query "CHANGE MASTER '$node' TO
            MASTER_HOST='${address%:*}', MASTER_PORT=${address#*:}, MASTER_USER='operator', MASTER_PASSWORD='$PASSWORD',
            MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=1"
        query "START SLAVE '$node'; SHOW SLAVE '$node' STATUS\G" | grep 'Slave_IO_Running: Yes'
    done
    ;;
esac
