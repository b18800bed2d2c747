# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
password_variable=ETCDCTL_PASSWORD refusal='authentication failed'
workloads=(register bank lock jobs)

etcd_as_root() {
  env -u ETCDCTL_PASSWORD ETCDCTL_API=3 ETCDCTL_CACERT="$dir/ca.pem" etcdctl --endpoints "https://localhost:$port" \
    --dial-timeout 20s --command-timeout 20s --user "root:root-$password" "$@"
}

start() {
  new_directory
  local peer
  peer=http://127.0.0.1:$(free_port)
  etcd --data-dir "$dir/data" --cert-file "$dir/server.pem" --key-file "$dir/server.key" \
    --listen-client-urls "https://127.0.0.1:$port" --advertise-client-urls "https://localhost:$port" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" \
    >"$dir/log" 2>&1 &
  await etcd_as_root put r0 untouched

  {
    etcd_as_root user add "root:root-$password"
    etcd_as_root role add root
    etcd_as_root user grant-role root root
    etcd_as_root user add "app:$password"
    etcd_as_root role add app
    etcd_as_root role grant-permission app --prefix readwrite splitbrain_
    etcd_as_root user grant-role app app
    etcd_as_root auth enable
  } >"$dir/setup.log" 2>&1 || { cat "$dir/setup.log" >&2; exit 1; }
}

url() {
  echo "https://$1@localhost:$2"
}

contents() {
  etcd_as_root get --prefix ''
}
