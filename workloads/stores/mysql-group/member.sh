#!/bin/sh
# Manages one member of the group: member.sh COMMAND [ARGUMENT...]
set -eu
. "${0%/*}/vars.sh"
. "$DIR/dialect.sh"
cd "$DIR"

case $1 in
prepare)
    mkdir tmp
    initialize
    copy_empty_data
    . "$DIR/tables.sh"
    echo "CHANGE REPLICATION SOURCE TO SOURCE_USER='operator', SOURCE_PASSWORD='$PASSWORD'" \
        "FOR CHANNEL 'group_replication_recovery';" >>init.sql
    ;;
start)
    shift
    exec "$PROGRAM" --defaults-file="$DIR/my.cnf" "$@"
    ;;
formed)
    online=$(query "$HOST" "$PORT" \
        "SELECT COUNT(*) FROM performance_schema.replication_group_members WHERE member_state = 'ONLINE'")
    [ "$online" = "$NODES" ] || { echo "$online of $NODES members are online" >&2; exit 1; }
    # Otherwise the first member would create a second group when it rejoins.
    query "$HOST" "$PORT" 'SET GLOBAL group_replication_bootstrap_group = OFF'
    ;;
esac
