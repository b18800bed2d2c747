# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
password_variable=PGPASSWORD refusal='password authentication failed' stop_signal=QUIT
workloads=(register set counter)
# Debian does not put the server programs on PATH.
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)

# sql PORT ARGUMENT...: runs psql as the administrator, who does not wait for a standby.
sql() {
  PGOPTIONS='-c synchronous_commit=local' psql -XAtq -v ON_ERROR_STOP=1 -h "$dir" -U postgres -d shop -p "$@"
}

# serve DATA PORT OPTION...
serve() {
  "${as_owner[@]}" postgres -D "$dir/$1" -h 127.0.0.1 -k "$dir" -p "${@:2}" -c ssl=on \
    -c ssl_cert_file="$dir/server.pem" -c ssl_key_file="$dir/server.key" >"$dir/$1.log" 2>&1 &
  await pg_isready -h "$dir" -p "$2"
}

# The arguments are more options for the server.
# shellcheck disable=SC2120
start() {
  new_directory postgres
  "${as_owner[@]}" initdb -D "$dir/primary" -U postgres -A trust -E UTF8 --no-locale --no-sync >"$dir/init.log"
  printf '%s\n' 'local all all trust' 'local replication all trust' \
    'hostssl shop app 127.0.0.1/32 scram-sha-256' >"$dir/primary/pg_hba.conf"
  serve primary "$port" "$@"

  sql "$port" -d postgres -c 'CREATE DATABASE shop'
  sql "$port" <<SQL
CREATE USER app PASSWORD '$password';
GRANT CREATE ON SCHEMA public TO app;
SET ROLE app;
CREATE TABLE pairs AS SELECT 'r0' AS key, 'untouched' AS value;
SQL
}

url() {
  echo "postgres://$1@localhost:$2/shop?sslmode=verify-full&sslrootcert=${ca:-system}"
}

contents() {
  sql "$port" -c "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace" -c 'TABLE pairs'
}

# start_pair OPTION...: replaces the server by a primary with these options and a standby, and puts
# the options for splitbrain into $pair.
# The script $dir/fail-over cuts the standby off for a second, crashes the primary, and promotes the standby.
start_pair() {
  stop_servers
  port=$(free_port)
  start "$@"
  local primary=$port

  # From here on, `contents` asks the server that survives.
  port=$(free_port)
  "${as_owner[@]}" pg_basebackup -D "$dir/standby" -h "$dir" -p "$primary" -U postgres -R -c fast --no-sync
  serve standby "$port"
  await is_streaming "$primary"
  pair=(--url "$(url "app:$password" "$primary")" --url "$(url "app:$password" "$port")")

  cat >"$dir/fail-over" <<SH
set -e
psql -Xq -h '$dir' -p $port -U postgres -c "ALTER SYSTEM SET primary_conninfo = ''" -c 'SELECT pg_reload_conf()'
sleep 1
${as_owner[*]} pg_ctl stop -m immediate -D '$dir/primary'
${as_owner[*]} pg_ctl promote -D '$dir/standby'
SH
}

is_streaming() {
  [ "$(sql "$1" -c 'SELECT state FROM pg_stat_replication')" = streaming ]
}

more_checks() {
  check 'a run with key=value pairs' 0 . \
    --url "host=localhost port=$port dbname=shop user=app password=$password sslmode=require sslrootcert='$ca'"
  check 'a run without sslmode' 0 . --url "postgres://app:$password@localhost:$port/shop"
  sql "$port" -c 'REVOKE CREATE ON SCHEMA public FROM app'
  check 'a user who may not create tables' 4 'permission denied' --url "$(url "app:$password" "$port")"

  start_pair
  check 'only a standby' 4 'read-only' "${pair[@]:2}"
  check 'a failover to an asynchronous standby' 1 'Data lost \(RPO\) +[1-9]' "${pair[@]}" \
    --inject "sh '$dir/fail-over'"

  # The standby does not inherit an option of the command line, so it waits for no other after its promotion.
  start_pair -c 'synchronous_standby_names=*'
  check 'a command that causes no failover' 3 'no failover was seen' "${pair[@]}" --observe 3s --inject true
  local receiver
  receiver=$(sql "$port" -c 'SELECT pid FROM pg_stat_wal_receiver')
  check 'a command that only stops writes for a while' 3 'no failover was seen' "${pair[@]}" \
    --observe 3s --inject "kill -STOP $receiver; sleep 3; kill -CONT $receiver"
  check 'a command that fails and prints the password' 4 'exit code 7' "${pair[@]}" --inject "echo $password; exit 7"
  check 'a failover to a synchronous standby' 0 'Data lost \(RPO\) +0 of' "${pair[@]}" --inject "sh '$dir/fail-over'"
}
