# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need openjdk-17-jre-headless java
need_from_maven cassandra org.apache.cassandra:cassandra-all:5.0.9
need_driver cassandra
