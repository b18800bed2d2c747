# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_from_conda_forge mongodb 4.2.15 mongod mongodb-4.2
need_driver mongodb
