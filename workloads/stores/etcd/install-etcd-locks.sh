# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need etcd-server etcd
need_driver etcd
