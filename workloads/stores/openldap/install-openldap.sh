# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need slapd slapd
need ldap-utils ldapsearch
need_driver openldap
