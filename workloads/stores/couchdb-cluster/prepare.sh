#!/bin/sh
# Writes the Erlang cookie before a node's first start.
set -eu
. "${0%/*}/vars.sh"
cd "$DIR"
# The cookie allows running any command as the server's user.
(umask 377; echo "$PASSWORD" >.erlang.cookie)
