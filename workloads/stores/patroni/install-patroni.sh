# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need postgresql /usr/lib/postgresql/*/bin/postgres
need patroni patroni
need etcd-server etcd
need curl curl
need_driver postgres
