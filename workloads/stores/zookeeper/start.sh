#!/bin/sh
# Starts a server. The arguments are options for Java.
set -eu
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
echo "$ID" >"$DATA/myid"
exec java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Djava.net.preferIPv4Stack=true "$@" \
    -Dslf4j.provider=org.slf4j.simple.SimpleServiceProvider -Dorg.slf4j.simpleLogger.showDateTime=true \
    -cp "$JARS/*" \
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$DIR/zoo.cfg"
