#!/bin/sh
# Starts a server. The arguments are more options for it.
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
# The cache, the oplog and the journal files are small, so that three servers start quickly on one machine.
exec "$PROGRAM" --replSet rs --bind_ip "$HOST" --port "$PORT" --dbpath "$DATA" --nounixsocket \
  --wiredTigerCacheSizeGB 0.25 --oplogSize 64 --setParameter diagnosticDataCollectionEnabled=false \
  --wiredTigerEngineConfigString 'log=(prealloc=false,file_max=5MB)' "$@"
