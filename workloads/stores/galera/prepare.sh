#!/bin/sh
# Creates a node's directories, and the initial database on the first node.
set -eu
. "${0%/*}/vars.sh"
# The packages may have been unpacked anywhere.
base=$(dirname "$(command -v mariadbd)")/..
mkdir "$DIR/data" "$DIR/tmp"
if [ "$(id -u)" = 0 ]; then
    user=$(id -un mysql 2>/dev/null || echo nobody)
    chown "$user" "$DIR/init.sql" "$DIR/data" "$DIR/tmp" "$DIR"
    set -- --user="$user"
fi
# A starting server deletes all temporary tables in TMPDIR, including those of other servers.
[ "$NODE" != n1 ] || TMPDIR=$DIR/tmp mariadb-install-db --no-defaults --basedir="$base" --datadir="$DIR/data" --skip-test-db "$@"
