# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_from_conda_forge consul 1.7.3 consul
need_driver consul
