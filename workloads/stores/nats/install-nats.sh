# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need nats-server nats-server
need_driver nats
