#!/bin/sh
# Starts a node. The argument is its file of properties.
set -eu
. "${0%/*}/vars.sh"
exec java "@$DIR/jvm.options" -XX:SharedArchiveFile="$KAFKA/classes.jsa" -Djava.io.tmpdir="$DIR" \
    -cp "$KAFKA/lib/*" kafka.Kafka "$1"
