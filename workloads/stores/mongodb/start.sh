#!/bin/sh
# Starts a server. The arguments are more options for it.
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
# The cache, the oplog and the journal files are small, so that three servers start quickly on one machine.
# If a client vanishes, its transaction keeps its locks until it expires, by default after 60 s.
exec "$PROGRAM" --replSet rs --bind_ip "$HOST" --port "$PORT" --dbpath "$DATA" --nounixsocket \
  --wiredTigerCacheSizeGB 0.25 --oplogSize 64 --setParameter diagnosticDataCollectionEnabled=false \
  --setParameter transactionLifetimeLimitSeconds=5 \
  --wiredTigerEngineConfigString 'log=(prealloc=false,file_max=5MB)' "$@"
