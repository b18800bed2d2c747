#!/bin/sh
# Completes a node's configuration before its first start.
set -eu
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
# When Redis rewrites its configuration, which contains the password, it makes the file world-readable.
chmod 700 "$DIR"
[ "$ID" = 1 ] || echo "replicaof $FIRST_MASTER" >>"$DIR/redis.conf"
# Sentinels exchange their view of the master once a second. If two detect a failure at the same time, both
# vote for themselves, and the next attempt is 6 s later. So their timeouts are a third of a second apart.
echo "sentinel down-after-milliseconds splitbrain $((2200 + 330 * ID))" >>"$DIR/sentinel.conf"
