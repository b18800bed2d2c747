#!/bin/sh
# Starts Patroni, which starts PostgreSQL.
. "${0%/*}/vars.sh"
# PostgreSQL refuses to run as root.
if [ "$(id -u)" = 0 ]; then
    user=$(id -un postgres 2>/dev/null || echo nobody)
    chown -h "$user" "$DIR/patroni.yml" "$DIR"
    exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --pdeathsig=KILL sh "$0"
fi
# The first node creates the cluster, and the others copy it.
until [ "$NODE" = n1 ] || [ -e "$DIR/started" ] || [ -e "$FIRST_DIR/data/PG_VERSION" ]; do
    sleep 0.1
done
touch "$DIR/started"
# Debian does not put the server programs on PATH.
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
# Makes splitbrain count the server as a process of the node, so that it survives a kill of the agent.
export SPLITBRAIN_FOLDER="$DIR"
exec "$PROGRAM" "$DIR/patroni.yml"
