#!/bin/sh
# Asks this node's Sentinel for a failover. The Sentinel chooses the new master.
set -eu
. "${0%/*}/vars.sh"
[ -z "$PASSWORD" ] || export REDISCLI_AUTH="$PASSWORD"
exec "$PROGRAM-cli" -e -h "$SENTINEL_HOST" -p "$SENTINEL_PORT" sentinel failover splitbrain
