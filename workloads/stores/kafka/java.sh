#!/bin/sh
# Runs a class of Kafka. The arguments are the class and its arguments.
set -eu
. "${0%/*}/vars.sh"
exec java "@$DIR/jvm.options" -XX:SharedArchiveFile="$KAFKA/classes.jsa" -Djava.io.tmpdir="$DIR" \
    -cp "$KAFKA/lib/*" "$@"
