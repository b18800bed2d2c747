# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
store=mysql password_variable=MYSQL_PWD refusal='access denied'
workloads=(register set counter)

sql() {
  env -u MYSQL_PWD mysql --no-defaults -S "$dir/socket" -u root -N -B "$@"
}

# Starts the server with an empty data directory. The arguments are more options for it.
serve() {
  local mysqld=(mysqld --no-defaults --user="$(id -un)" --datadir="$dir/data"
    --innodb-redo-log-capacity=32M --auto-generate-certs=OFF)
  "${mysqld[@]}" --initialize-insecure >"$dir/init.log" 2>&1
  "${mysqld[@]}" --mysqlx=OFF --performance-schema=OFF "$@" >"$dir/log" 2>&1 &
}

start() {
  new_directory
  serve --bind-address=127.0.0.1 --port="$port" --socket="$dir/socket" --tmpdir="$dir" --skip-name-resolve \
    --ssl-ca="$dir/ca.pem" --ssl-cert="$dir/server.pem" --ssl-key="$dir/server.key"
  await sql -e 'SELECT 1'

  sql <<SQL
CREATE DATABASE shop;
CREATE TABLE shop.pairs (name VARCHAR(9) PRIMARY KEY, value TEXT);
INSERT INTO shop.pairs VALUES ('r0', 'untouched');
CREATE USER app@'127.0.0.1' IDENTIFIED BY '$password' REQUIRE SSL;
GRANT CREATE, DROP, SELECT, INSERT, UPDATE, DELETE ON shop.* TO app@'127.0.0.1';
SQL
}

url() {
  echo "mysql://$1@localhost:$2/shop?ssl-mode=VERIFY_IDENTITY${ca:+&ssl-ca=$ca}"
}

contents() {
  sql -e 'SHOW TABLES FROM shop; SELECT * FROM shop.pairs'
}
