# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_recent valkey-server 8 valkey-server valkey-cli
need_driver redis
