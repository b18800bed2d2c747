# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need go-dqlite dqlite-demo
