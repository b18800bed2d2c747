#!/bin/sh
# Starts a server. The arguments are options for the Erlang VM.
. "${0%/*}/vars.sh"
mkdir -p "$DATA"
exec couchdb "$@"
