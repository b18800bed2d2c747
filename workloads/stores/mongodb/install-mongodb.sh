# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_from_conda_forge mongodb 8.3.7 mongod
need_driver mongodb
