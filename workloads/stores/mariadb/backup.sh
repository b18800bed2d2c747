#!/bin/sh
# Dumps a server, restores the dump, and prints the restored keys and values.
set -eu
. "${0%/*}/vars.sh"
. "$DIR/dialect.sh"
cd "$DIR"

[ "$BACKUP_OF" = primary ] || HOST=$REPLICA_HOST PORT=$REPLICA_PORT
# The dump is restored to a separate server on a Unix socket, whose path must be short.
copy=$(mktemp -d)
trap 'rm -r "$copy"' EXIT
{
    mariadb-dump --no-defaults -h "$HOST" -P "$PORT" -u operator --single-transaction splitbrain >"$copy/dump"
    cp -r new "$copy/data"
} 2>backup.log || { cat backup.log; exit 1; }
mariadbd --no-defaults --datadir="$copy/data" --tmpdir="$copy" --socket="$copy/socket" \
    --skip-networking --skip-grant-tables 2>>backup.log &
trap 'kill -9 $!; wait || true; rm -r "$copy"' EXIT
restored() { mariadb --no-defaults --socket="$copy/socket" -u root -N "$@" 2>>backup.log; }
until restored -e 'CREATE DATABASE splitbrain'; do sleep 0.1; done
restored splitbrain <"$copy/dump"
restored splitbrain -e "SELECT CONCAT(name, ' ', value) FROM pairs"
