#!/bin/sh
# `compact.sh run` discards all revisions before the current one, and `compact.sh show` prints the oldest.
set -eu
. "${0%/*}/vars.sh"

post() {
    curl -fsS -m 3 -d "$2" "http://$CLIENT/v3/$1"
}

case $1 in
run)
    revision=$(post maintenance/status '{}' | sed -n 's/.*"revision":"\([0-9]*\)".*/\1/p')
    post kv/compaction "{\"revision\": $revision, \"physical\": true}"
    ;;
show)
    curl -fsS -m 3 "http://$CLIENT/metrics" | grep '^etcd_debugging_mvcc_compact_revision'
    ;;
esac
