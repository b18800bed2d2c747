#!/bin/sh
# Starts a server. The arguments are options for Java.
set -eu
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
echo "$ID" >"$DATA/myid"
exec java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Djava.net.preferIPv4Stack=true "$@" \
    -Dorg.slf4j.simpleLogger.showDateTime=true \
    -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$DIR/zoo.cfg"
