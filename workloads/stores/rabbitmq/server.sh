#!/bin/sh
# Starts a server. Debian's rabbitmq-server on PATH is a wrapper that requires root, so this runs the real one.
directory=$(dirname "$(readlink -f "$(command -v rabbitmq-server)")")
set -- "$directory"/../lib/rabbitmq_server-*/sbin
[ -d "$1" ] && directory=$1
exec "$directory/rabbitmq-server"
