# shellcheck shell=sh
# The commands in which MySQL differs from MariaDB. Sourced by the other scripts, after vars.sh.
PROGRAM=$(command -v "$PROGRAM")
# Prefer the client that was installed with the server.
PATH=${PROGRAM%/*}:$PATH
export MYSQL_PWD="$PASSWORD"

# query HOST PORT STATEMENTS: prints the result without its header line.
query() {
    printf '%s\n' "$3" | mysql --no-defaults --no-login-paths --connect-timeout=2 --ssl-mode=DISABLED \
        --get-server-public-key -h "$1" -P "$2" -u operator -N -B
}

# Creates the empty data directory that copy_empty_data copies, and the link `new` to it. That takes
# seconds, so all runs with the same server share the directory.
initialize() {
    version=$("$PROGRAM" --version)
    case $version in
    *MariaDB*)
        echo "$PROGRAM is MariaDB, not MySQL; help: use the store mariadb" >&2
        exit 1
        ;;
    esac
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/splitbrain/mysql-empty-data
    empty=$cache/$(echo "$version" | cksum | tr ' ' -)
    mkdir -p "$cache"
    (
        flock 9
        [ ! -d "$empty" ] || exit 0
        rm -rf "$empty.new"
        "$PROGRAM" --no-defaults --initialize-insecure --user="$(id -un)" --datadir="$empty.new" \
            --innodb-redo-log-capacity=32M --auto-generate-certs=OFF
        # Otherwise all servers would have the same server_uuid.
        rm "$empty.new/auto.cnf"
        mv "$empty.new" "$empty"
    ) 9>"$cache/lock"
    ln -s "$empty" new
}

copy_empty_data() {
    cp -r --sparse=always new/. data
}

# start_position HOST PORT: prints the options that say where in the binary log of that source to begin.
start_position() {
    if [ "$POSITION" = gtid ]; then
        echo "SOURCE_AUTO_POSITION=1"
    elif [ -e follows ]; then
        # The mistake: this skips all that the new source has, whether or not this replica has it too.
        query "$1" "$2" 'SHOW BINARY LOG STATUS' | {
            read -r file offset _
            echo "SOURCE_AUTO_POSITION=0, SOURCE_LOG_FILE='$file', SOURCE_LOG_POS=$offset"
        }
    else
        # A server without data begins with the first file.
        echo "SOURCE_AUTO_POSITION=0"
    fi
}

# change_source HOST PORT: prints the statement that sets the server from which this one replicates.
change_source() {
    echo "CHANGE REPLICATION SOURCE TO SOURCE_HOST='$1', SOURCE_PORT=$2," \
        "SOURCE_USER='operator', SOURCE_PASSWORD='$PASSWORD', GET_SOURCE_PUBLIC_KEY=1, SOURCE_SSL=0," \
        "$(start_position "$1" "$2"), SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=86400," \
        "SOURCE_HEARTBEAT_PERIOD=1, SOURCE_DELAY=$REPLICA_DELAY;"
}

# Waits until this replica has applied all that it has received, and prints how many transactions it has.
apply_relay_log() {
    timed_out=$(query "$HOST" "$PORT" "SELECT WAIT_FOR_EXECUTED_GTID_SET(received_transaction_set, 10)
        FROM performance_schema.replication_connection_status")
    [ "$timed_out" = 0 ]
    executed=$(query "$HOST" "$PORT" "SELECT REPLACE(@@gtid_executed, '\n', '')")
    # A GTID set is a list such as UUID:1-30:32,UUID:1-5.
    count=0
    for interval in $(echo "$executed" | sed 's/[^:,]*:/:/; s/,[^:]*//g; s/:/ /g'); do
        count=$((count + ${interval#*-} - ${interval%-*} + 1))
    done
    echo "$count"
}
