# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need etcd-server etcd
need etcd-client etcdctl
need curl curl
