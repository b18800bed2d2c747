# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need_from_conda_forge mysql 9.6.0 mysqld
need_driver mariadb
