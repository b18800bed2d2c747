#!/bin/sh
# Takes a snapshot of one member, restores it to a separate cluster on Unix sockets, and prints its data.
set -eu
. "${0%/*}/vars.sh"
mkdir "$DIR/backup"
cd "$DIR/backup"
{
    # A linearizable read succeeds only when the member has all acknowledged writes.
    [ "$SNAPSHOT" = as-is ] || until etcdctl --endpoints "http://$CLIENT" get x; do sleep 0.1; done
    etcdctl --endpoints "http://$CLIENT" snapshot save snapshot
    # Version 3.5 has moved this command to etcdutl.
    "$(command -v etcdutl || echo etcdctl)" snapshot restore snapshot --data-dir copy
} >log 2>&1 || { cat log; exit 1; }
"$PROGRAM" --data-dir copy --listen-client-urls unix://copy:1 --advertise-client-urls unix://copy:1 \
    --listen-peer-urls unix://copy:2 --logger zap >>log 2>&1 &
trap 'kill $!' EXIT
until etcdctl --endpoints unix://copy:1 endpoint health >>log 2>&1; do sleep 0.1; done
etcdctl --endpoints unix://copy:1 get --prefix '' | paste -d ' ' - -
