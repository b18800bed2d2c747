# shellcheck shell=bash disable=SC2034
# Sourced by store.sh to run a local cluster of three nodes.
#
# Sets `node` and `load` (the programs), `ip` (a private loopback address), `out` (a temporary directory)
# and `pids` (the running nodes). Kills the nodes on exit.
cargo build --release --quiet -p splitbrain-node
CARGO_TARGET_DIR=$PWD/target/bench cargo build --release --quiet --locked --manifest-path scripts/bench/load/Cargo.toml
node=$PWD/target/release/splitbrain-node load=$PWD/target/bench/release/splitbrain-bench

out=$(mktemp -d)
pids=()
stop() {
  for pid in "${pids[@]}"; do kill -9 "$pid" 2>/dev/null || true; done
  for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || true; done
  pids=()
}
clear_data() { rm -rf "$out"/n[123]; }
trap 'stop; rm -rf "$out"' EXIT

# A private address, so that two benchmarks on one machine do not collide.
ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 256)).$((RANDOM % 200 + 20))

# Starts node $1 of three. Further arguments are passed to the node. `profile` can name another than raft.
start_node() {
  local n=$1 m peers=()
  shift
  for m in 1 2 3; do [ $m = "$n" ] || peers+=(--peer "n$m=$ip:2200$m"); done
  "$node" --id "n$n" --cluster bench --data-dir "$out/n$n" --client-listen "$ip:2100$n" \
    --peer-listen "$ip:2200$n" "${peers[@]}" --profile "${profile:-raft}" "$@" 2>"$out/n$n.log" &
  pids+=($!)
}
start_store() {
  for n in 1 2 3; do start_node $n "$@"; done
}

start_etcd() {
  local n cluster="n1=http://$ip:22001,n2=http://$ip:22002,n3=http://$ip:22003"
  for n in 1 2 3; do
    etcd --name n$n --data-dir "$out/n$n" --initial-cluster "$cluster" --logger zap \
      --listen-client-urls http://$ip:2100$n --advertise-client-urls http://$ip:2100$n \
      --listen-peer-urls http://$ip:2200$n --initial-advertise-peer-urls http://$ip:2200$n \
      >"$out/n$n.log" 2>&1 &
    pids+=($!)
  done
}

leads_store() {
  curl -sf "http://$ip:2100$1/status" | grep -q '"role":"leader"'
}
leads_etcd() {
  local status
  status=$(curl -sf "http://$ip:2100$1/v3/maintenance/status" -d '{}') || return 1
  [ "$(sed -n 's/.*"member_id":"\([0-9]*\)".*/\1/p' <<<"$status")" = \
    "$(sed -n 's/.*"leader":"\([0-9]*\)".*/\1/p' <<<"$status")" ]
}
# Prints the number of the leader; $1 is `store` or `etcd`.
leader_of() {
  local _ n
  for _ in $(seq 300); do
    for n in 1 2 3; do
      if "leads_$1" $n 2>/dev/null; then echo $n; return; fi
    done
    sleep 0.05
  done
  echo "$1: no leader within 15 s" >&2
  cat "$out"/n?.log >&2
  return 1
}
# Prints the numbers of all nodes of a store without a single leader, when each takes writes.
writable_nodes() {
  local n
  for n in 1 2 3; do
    curl -sf -o /dev/null --retry 15 --retry-delay 1 --retry-all-errors -X PUT -d '{"value":"1"}' \
      "http://$ip:2100$n/kv/ready" || { echo "n$n takes no writes within 15 s" >&2; return 1; }
    echo $n
  done
}
