# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need zookeeper /usr/share/zookeeper/bin/zkServer.sh
need_driver zookeeper
