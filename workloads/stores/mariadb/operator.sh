#!/bin/sh
# Does what a human operator would do on one node: operator.sh COMMAND [ARGUMENT...]
# The file `leads` marks a node that is, or last ran as, the primary, and `follows` one that is set up as a replica.
# The store `mysql` uses this script too, with its own dialect.sh.
set -eu
. "${0%/*}/vars.sh"
. "$DIR/dialect.sh"
cd "$DIR"

# Prints one line `NODE HOST PORT` for each other node.
peers() {
    for peer in $PEERS; do echo "$peer"; done | tr '=:' '  '
}

# follow NODE: prints the statements that make this server a replica of NODE.
follow() {
    peers | while read -r node host port; do
        [ "$node" != "$1" ] || change_source "$host" "$port"
    done
    echo "START REPLICA;"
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
    [ "$NODE" != n1 ] || touch leads
    initialize
    copy_empty_data
    ;;
start)
    shift
    # `promote` checks the age of this file.
    touch -c leads
    primary=$(primary)
    if [ -e leads ] && [ -n "$primary" ]; then
        # A replaced primary may have commits that no other node has. It starts again without data,
        # and replays the binary log of the new primary.
        rm -f leads follows
        # In a run with disk faults, the directory itself is a mount point.
        find data -mindepth 1 -delete
        copy_empty_data
    fi
    . "$DIR/tables.sh"
    if [ -e leads ]; then
        # The very first commit must not wait for a replica.
        [ -d data/splitbrain ] || echo "INSERT INTO splitbrain.promotions VALUES ();" >>init.sql
        cat lead.sql >>init.sql
    elif [ ! -e follows ]; then
        follow "$primary" >>init.sql
        touch follows
    fi
    exec "$PROGRAM" --defaults-file="$DIR/my.cnf" "$@"
    ;;
check-setup)
    [ -n "$(query "$HOST" "$PORT" 'SHOW TABLES FROM splitbrain')" ]
    ;;
leave)
    query "$HOST" "$PORT" 'STOP REPLICA IO_THREAD'
    apply_relay_log
    ;;
lead)
    query "$HOST" "$PORT" \
        "STOP REPLICA; RESET REPLICA ALL; INSERT INTO splitbrain.promotions VALUES (); $(cat lead.sql)"
    touch leads
    ;;
join)
    query "$HOST" "$PORT" "STOP REPLICA; $(follow "$2")"
    ;;
promote)
    touch promotion
    # The parent of all nodes' directories, so this works only on one machine.
    cd "$2"
    new=
    trap rejoin EXIT
    # In parallel, because a replica with an unreachable primary takes seconds to stop.
    replicas=$(
        for script in n*/operator.sh; do
            node=${script%/*}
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
