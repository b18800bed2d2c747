# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
password_variable=REDISCLI_AUTH refusal='authentication failed|WRONGPASS'
workloads=(register set counter bank log)

redis() {
  redis-cli -s "$dir/socket" -e --no-auth-warning --user admin --pass "admin-$password" "$@"
}

start() {
  new_directory
  cat >"$dir/redis.conf" <<CONF
bind 127.0.0.1
port 0
tls-port $port
tls-cert-file $dir/server.pem
tls-key-file $dir/server.key
tls-auth-clients no
tls-ca-cert-file $dir/ca.pem
unixsocket $dir/socket
dir $dir
user default off
user admin on >admin-$password ~* +@all
user app on >$password ~splitbrain_* +@all -@dangerous -@scripting -scan
CONF
  redis-server "$dir/redis.conf" >"$dir/log" 2>&1 &
  await redis set r0 untouched
}

url() {
  local login=$1
  [[ $login == *:* ]] || login+=:
  echo "rediss://$login@localhost:$2${ca:+?cacert=$ca}"
}

contents() {
  redis keys '*'
  redis get r0
}

more_checks() {
  local replica
  replica=$(free_port)
  redis config set repl-diskless-sync-delay 0 >/dev/null
  redis-server "$dir/redis.conf" --tls-port "$replica" --unixsocket "$dir/replica" --dbfilename replica.rdb \
    --replicaof 127.0.0.1 "$port" --tls-replication yes --masteruser admin --masterauth "admin-$password" \
    >"$dir/replica.log" 2>&1 &
  await grep -q 'sync: Finished with success' "$dir/replica.log"
  check 'a run with a replica' 0 . --url "$(url "app:$password" "$port")" --url "$(url "app:$password" "$replica")"
}
