#!/bin/sh
# Creates the tables. Fails until all standbys are replicating.
set -eu
. "${0%/*}/vars.sh"
sql() { PGPASSWORD=$PASSWORD psql -X -h "$HOST" -p "$PORT" -U postgres "$@"; }
sql -A -t -c 'SELECT count(*) FROM pg_stat_replication' | grep $((NODES - 1))
sql -c 'CREATE TABLE IF NOT EXISTS pairs (key text COLLATE "C" PRIMARY KEY, value bigint)' \
    -c 'CREATE TABLE IF NOT EXISTS lists (key text PRIMARY KEY, items bigint[])'
