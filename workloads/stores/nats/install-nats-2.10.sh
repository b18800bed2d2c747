# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_from_debian_13 nats-server usr/sbin/nats-server nats-2.10
need_driver nats
