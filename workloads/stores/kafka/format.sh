#!/bin/sh
# Writes what `kafka-storage.sh format` writes, without the start of a JVM. The installer ran that tool once.
set -eu
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
cp "$KAFKA/bootstrap.checkpoint" "$DATA/"
printf 'version=1\ncluster.id=splitbrainsplitbrainsQ\nnode.id=%s\n' "$ID" >"$DATA/meta.properties"
