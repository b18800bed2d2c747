# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
# shellcheck source=/dev/null
. "$helpers/mysql.sh"

sql() {
  env -u MYSQL_PWD mariadb --no-defaults -S "$dir/socket" -u root -N -B "$@"
}

serve() {
  local base
  base=$(dirname "$(command -v mariadb-install-db)")/..
  local options=(--no-defaults --basedir="$base" --datadir="$dir/data" --innodb-log-file-size=16M)
  [ "$(id -u)" != 0 ] || options+=(--user=root)
  # A starting server deletes all temporary tables in TMPDIR, including those of other servers.
  TMPDIR=$dir mariadb-install-db "${options[@]}" --skip-test-db --auth-root-authentication-method=normal \
    >"$dir/init.log" 2>&1
  mariadbd "${options[@]}" "$@" >"$dir/log" 2>&1 &
}
