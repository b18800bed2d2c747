#!/bin/sh
# Writes the Erlang cookie and compiles peers.erl, before a node's first start.
set -eu
. "${0%/*}/vars.sh"
cd "$DIR"
# The cookie allows running any command as the server's user.
(umask 377; echo "$PASSWORD" >.erlang.cookie)
[ "$NODE" = n1 ] || exec cp "$FIRST_DIR/peers.beam" .
# CouchDB contains the Erlang compiler, but not the command erlc.
root=$(dirname "$(readlink -f "$PROGRAM")")/..
read -r erts release <"$root/releases/start_erl.data"
export ROOTDIR="$root" BINDIR="$root/erts-$erts/bin" EMU=beam PROGNAME=erl
exec "$BINDIR/erlexec" -boot "$root/releases/$release/start_clean" +S 1 +sbwt none -noinput \
    -eval 'case compile:file(peers, [report]) of {ok, _} -> halt(0); _ -> halt(1) end.'
