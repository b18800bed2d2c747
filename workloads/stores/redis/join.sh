#!/bin/sh
# Succeeds when all replicas, or all Sentinels, have joined: join.sh replicas|sentinels
set -eu
. "${0%/*}/vars.sh"
[ -z "$PASSWORD" ] || export REDISCLI_AUTH="$PASSWORD"
case $1 in
replicas) "$PROGRAM-cli" -h "$HOST" -p "$PORT" info replication | grep "connected_slaves:$((NODES - 1))" ;;
sentinels) [ "$NODES" = 1 ] || "$PROGRAM-cli" -h "$SENTINEL_HOST" -p "$SENTINEL_PORT" sentinel ckquorum splitbrain | grep "OK $NODES " ;;
esac
