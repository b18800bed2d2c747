# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need etcd-client etcdctl
need curl curl
need_from_debian_13 etcd-server usr/bin/etcd etcd-3.5
