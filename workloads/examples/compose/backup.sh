#!/usr/bin/env bash
# Takes a snapshot of the member in a container, restores it to a separate cluster there, and prints its data.
#
#   backup.sh CONTAINER caught-up|as-is
set -euo pipefail
docker exec --interactive "$1" bash -eus "$2" <<'END' | paste -d ' ' - -
# etcd refuses options that the environment also sets.
unset "${!ETCD_@}"
cd /data
{
    # A linearizable read succeeds only when the member has all acknowledged writes.
    [ "$1" = as-is ] || until etcdctl get x; do sleep 0.1; done
    etcdctl snapshot save snapshot
    etcdctl snapshot restore snapshot --data-dir copy
} >log 2>&1 || { echo "$(<log)" >&2 && exit 1; }
etcd --data-dir copy --listen-client-urls unix://copy:1 --advertise-client-urls unix://copy:1 \
    --listen-peer-urls unix://copy:2 >>log 2>&1 &
trap 'kill $!' EXIT
until etcdctl --endpoints unix://copy:1 endpoint health >>log 2>&1; do sleep 0.1; done
etcdctl --endpoints unix://copy:1 get --prefix ''
END
