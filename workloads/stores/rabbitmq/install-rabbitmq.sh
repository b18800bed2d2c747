# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_recent rabbitmq-server 4 rabbitmq-server erl epmd
need_driver rabbitmq
