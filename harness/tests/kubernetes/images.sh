#!/bin/sh
# Builds the tests' images from local files, within `scripts/dev/kubernetes.sh run`.
# Usage: images.sh SPLITBRAIN. Patroni's image needs Debian's PostgreSQL 15.
set -eu
image() { "$(dirname "$0")/../../../scripts/dev/kubernetes.sh" image "$@"; }

image agent /usr/bin/catatonit
image etcd /opt/bin/etcd /opt/bin/etcdctl
image splitbrain /opt/bin/kubectl "$1"
image patroni /usr/bin/python3 /usr/lib/python3.11 /opt/root/usr/lib/python3/dist-packages \
  /usr/lib/postgresql/15 /usr/share/postgresql/15 /usr/share/zoneinfo
