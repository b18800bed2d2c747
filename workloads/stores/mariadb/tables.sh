# shellcheck shell=sh
# Starts init.sql with the tables and the users. Sourced in the node's directory, after vars.sh.
# Values are integers, so the padding has its own column, which the driver's statements do not see.
padding=${VALUE_SIZE:+", padding LONGBLOB AS (LPAD(value, $VALUE_SIZE, '0')) STORED INVISIBLE"}
sed "/^CREATE TABLE/s/value BIGINT/&$padding/" tables.sql grants.sql >init.sql
