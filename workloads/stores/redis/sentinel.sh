#!/bin/sh
# Starts the Sentinel once the replicas are attached. Started earlier, it would take 10 s to discover them.
set -eu
. "${0%/*}/vars.sh"
until [ -e "$DIR/attached" ]; do sleep 0.1; done
exec "$PROGRAM-server" "$DIR/sentinel.conf" --sentinel
