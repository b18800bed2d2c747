#!/usr/bin/env bash
# Checks `splitbrain run STORE --url URL` against real servers with TLS and an ordinary user, which it starts
# on the loopback interface. A run must pass, leave the database as it was, and save the password nowhere. A
# wrong password, CA or port must be a clear error. PostgreSQL also gets failovers.
#
# Usage: scripts/dev/try-urls.sh [postgres|mysql|mariadb|redis|mongodb|etcd ...]      all by default
# It needs openssl and the stores (splitbrain install), and for mongodb Python with pymongo.
# SPLITBRAIN=FILE uses that binary and the drivers beside it instead of building them.
# Exit 1 if a check fails.
#
# Each store has a file in try-urls/, which sets the variables that `try` resets, and defines:
#   start             starts a server on $port with the user app, and with data that must not change
#   url LOGIN PORT    prints a URL that trusts $ca, if that is not empty
#   contents          prints the names of all tables or keys, and that data
#   more_checks       optional
set -eu
cd "$(dirname "$0")/../.."
helpers=$PWD/scripts/dev/try-urls
[ $# -gt 0 ] || set -- postgres mysql mariadb redis mongodb etcd
for name in "$@"; do
  [ -f "$helpers/$name.sh" ] || { echo "unknown store $name" >&2; exit 2; }
done
[ -n "${SPLITBRAIN:-}" ] || cargo build --quiet --locked
splitbrain=$(realpath "${SPLITBRAIN:-target/debug/splitbrain}")
"$splitbrain" install --driver-only "${@/#mariadb/mysql}"
# This script starts the servers itself, so it needs the search paths that a run would get.
for name in "$@"; do
  # shellcheck disable=SC2163 # The variable holds an assignment.
  while read -r assignment; do export "$assignment"; done < <("$splitbrain" cluster show "$name" |
    sed -nE 's/^env: (PATH|LD_LIBRARY_PATH)=/\1=/p' | sort -u)
done
PATH=$PATH:/usr/sbin
unset SPLITBRAIN_PASSWORD "${!PG@}" MYSQL_PWD REDISCLI_AUTH "${!ETCD@}"

work=$(mktemp -d)
stop_signal=KILL
trap 'stop_servers; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
# Some servers run as another user. Relative paths in URLs must start here, not where the driver runs.
chmod 755 "$work"
cd "$work"
password=$(openssl rand -hex 12)
failed=0

stop_servers() {
  local pid
  for pid in $(jobs -pr); do
    kill -s "$stop_signal" "$pid" || true
    wait "$pid" || true
  done
} 2>/dev/null

# Makes two CAs, and a certificate for localhost that the first one has signed.
make_certificates() {
  local new_key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes) authority
  for authority in ca other-ca; do
    openssl req -x509 "${new_key[@]}" -subj "/CN=$authority" -days 2 -keyout $authority.key -out $authority.pem \
      -addext keyUsage=keyCertSign
  done
  openssl req "${new_key[@]}" -subj /CN=localhost -keyout server.key |
    openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 1 -days 2 -out server.pem \
      -extfile <(echo subjectAltName=DNS:localhost)
  chmod 644 ./*.pem
}

# Prints a port that nothing listens on, below those of outgoing connections.
free_port() {
  local port
  while port=$((20000 + $(od -An -N2 -tu2 /dev/urandom) % 12000)); (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do :; done
  echo "$port"
}

# new_directory [USER]: sets $dir to a directory with the server's certificate. For root it belongs to USER,
# and the command prefix $as_owner drops the privileges.
# shellcheck disable=SC2034 # The files of the stores use $as_owner.
new_directory() {
  dir=$(mktemp -d "$work/server.XXXX")
  cp ca.pem server.pem server.key "$dir"
  as_owner=()
  if [ $# = 1 ] && [ "$(id -u)" = 0 ]; then
    chown -R "$1" "$dir"
    as_owner=(setpriv --reuid="$1" --regid="$1" --init-groups)
  fi
}

# Runs a command until it succeeds.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" >"$work/awaited" 2>&1; do
    if [ $SECONDS -gt $deadline ]; then
      echo "error: the server of $name did not get ready" >&2
      tail -n 20 "$work/awaited" "$dir"/*log >&2
      exit 1
    fi
    sleep 0.2
  done
}

# check TITLE CODE PATTERN ARGUMENT...: runs splitbrain, and expects this exit code, output that matches the
# pattern, and no trace in the database.
check() {
  local title=$1 expected=$2 pattern=$3 code=0 problems=() out after
  shift 3
  out=$(mktemp -d "$work/run.XXXX")
  "$splitbrain" run "$store" "$@" --out "$out/out" >"$out/output" 2>&1 || code=$?

  [ "$code" = "$expected" ] || problems+=("the exit code is $code instead of $expected")
  tr -s '\n ' ' ' <"$out/output" | grep -Eiq "$pattern" || problems+=("the output lacks '$pattern'")
  ! grep -rlF "$password" "$out" || problems+=("these files contain the password")
  after=$(contents 2>&1) || true
  [ "$after" = "$before" ] || problems+=("the database has changed: $after")

  if [ ${#problems[@]} = 0 ]; then
    echo "ok      $name: $title"
  else
    echo "FAILED  $name: $title"
    printf '  %s\n' "${problems[@]}"
    sed 's/^/  | /' "$out/output"
    failed=1
  fi
}

try() {
  # The name for `splitbrain run`, the variable of the store's own client, the error for a wrong password,
  # the signal that stops a server with its children, and the workloads that pass at the server's defaults.
  store=$name password_variable=SPLITBRAIN_PASSWORD refusal='' stop_signal=KILL workloads=(register)
  # shellcheck disable=SC2317 # It is called below, unless the store replaces it.
  more_checks() { :; }
  # shellcheck source=/dev/null
  . "$helpers/$name.sh"

  port=$(free_port)
  trust ca.pem
  start
  before=$(contents)
  [[ $before == *untouched* ]] || { echo "error: $name lacks the other data: $before" >&2; exit 1; }

  check 'a run with the password in the URL' 0 . --url "$(url "app:$password" "$port")"
  for workload in "${workloads[@]}"; do
    check "the workload $workload" 0 . --url "$(url "app:$password" "$port")" --workload "$workload"
  done
  export "$password_variable=$password"
  trust ''
  SSL_CERT_FILE=ca.pem check "a run with $password_variable and SSL_CERT_FILE" 0 . --url "$(url app "$port")"
  check "a CA that the system does not know" 4 'trusted CA' --url "$(url app "$port")"
  trust ca.pem
  unset "$password_variable"

  check 'a wrong password' 4 "$refusal" --url "$(url "app:not-$password" "$port")"
  check 'a wrong port' 4 'connection refused' --url "$(url "app:$password" "$(free_port)")"
  local right
  right=$(url "app:$password" "$port")
  check 'a host that the certificate does not name' 4 'not valid for name' --url "${right/localhost/127.0.0.1}"
  trust other-ca.pem
  check 'a wrong CA' 4 'trusted CA' --url "$(url "app:$password" "$port")"
  trust ca.pem

  more_checks
  stop_servers
}

# etcd's URLs have no option for the CA.
trust() {
  ca=$1
  export ETCDCTL_CACERT=$ca
}

make_certificates 2>openssl.log || { cat openssl.log >&2; exit 1; }
for name in "$@"; do try; done
[ $failed = 0 ]
