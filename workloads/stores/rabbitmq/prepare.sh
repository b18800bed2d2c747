#!/bin/sh
# Writes the Erlang cookie and compiles peers.erl, before a node's first start.
set -eu
. "${0%/*}/vars.sh"
cd "$DIR"
# The cookie allows running any command as the server's user.
(umask 377; echo "$COOKIE" >.erlang.cookie)
[ "$NODE" = n1 ] || exec cp "$FIRST_DIR/peers.beam" .
erlc peers.erl
