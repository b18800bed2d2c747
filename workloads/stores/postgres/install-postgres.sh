# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need postgresql /usr/lib/postgresql/*/bin/postgres
need_driver postgres
