# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need redis-server redis-server
need_driver redis
