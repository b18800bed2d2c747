#!/bin/sh
# Fetches a snapshot from a running server, loads it into a separate server, and prints its data.
set -eu
. "${0%/*}/vars.sh"
[ "$BACKUP_OF" = master ] || HOST=$REPLICA_HOST PORT=$REPLICA_PORT
# The path of a Unix socket must be short.
copy=$(mktemp -d)
trap 'rm -r "$copy"' EXIT
env ${PASSWORD:+"REDISCLI_AUTH=$PASSWORD"} \
    "$PROGRAM-cli" -h "$HOST" -p "$PORT" --rdb "$copy/dump.rdb" >"$DIR/backup.log" 2>&1 ||
    { cat "$DIR/backup.log"; exit 1; }
"$PROGRAM-server" --port 0 --unixsocket "$copy/socket" --dir "$copy" --save "" >>"$DIR/backup.log" &
trap 'kill -9 $!; wait || true; rm -r "$copy"' EXIT
until [ "$("$PROGRAM-cli" -s "$copy/socket" ping 2>&1)" = PONG ]; do sleep 0.1; done
"$PROGRAM-cli" -s "$copy/socket" --raw eval "
    local lines = {}
    for i, key in ipairs(redis.call('KEYS', '*')) do lines[i] = key .. ' ' .. redis.call('GET', key) end
    return lines" 0 | grep .
