#!/bin/sh
# Gives etcd a password, because the configuration stored there can make PostgreSQL run any command.
set -eu
. "${0%/*}/vars.sh"
[ "$NODE" = n1 ] || exit 0
post() { echo "$2" | curl -sS --fail-with-body --noproxy '*' "http://$ETCD/v3/auth/$1" -d @-; }
post user/add '{"name": "root", "password": "'"$PASSWORD"'"}'
post role/add '{"name": "root"}'
post user/grant '{"user": "root", "role": "root"}'
post enable '{}'
