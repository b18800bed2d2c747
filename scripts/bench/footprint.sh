#!/usr/bin/env bash
# Measures the resident memory and the start-up time of a node of the built-in store.
#
# Usage: scripts/bench/footprint.sh [ROUNDS]      (5 rounds)
#
# Three local nodes, profile raft. Each round prints the maximum over the nodes of:
#   idle_MiB    resident memory of a new cluster that has elected a leader
#   loaded_MiB  the same after 10 000 keys of 256 bytes were written, once each, by 64 clients
#   start_ms    from starting a process on a data directory whose log holds 100 000 entries (no
#               snapshot: all are read and checked) to its first answer to GET /status
# The medians follow. Other load on the machine affects start_ms, but hardly the memory.
set -eu
cd "$(dirname "$0")/../.."
rounds=${1:-5}
command -v curl >/dev/null || { echo "curl: not found on PATH" >&2; exit 2; }
. scripts/bench/cluster.sh

# Prints the largest resident memory of any node, in MiB.
resident() {
  local pid
  for pid in "${pids[@]}"; do awk '/^VmRSS/ { print $2 / 1024 }' "/proc/$pid/status"; done | sort -n | tail -n 1
}
fill() { "$load" load --target store --address "$ip:2100$(leader_of store)" --operation put --clients 64 --count "$1"; }
median() { sort -n | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }

printf '%-6s %9s %11s %9s\n' round idle_MiB loaded_MiB start_ms
for round in $(seq "$rounds"); do
  start_store --set snapshot-entries=1000000
  leader_of store >/dev/null
  idle=$(resident)
  fill 10000
  loaded=$(resident)
  fill 90000
  stop
  # A single node has no majority, so this measures only its start.
  began=$(date +%s%N)
  start_node 1 --set snapshot-entries=1000000
  until curl -sf -o "$out/status" "http://$ip:21001/status"; do sleep 0.005; done
  took=$((($(date +%s%N) - began) / 1000000))
  received=$(sed -n 's/.*"received":\([0-9]*\).*/\1/p' "$out/status")
  if [ "${received:-0}" -lt 100000 ]; then
    echo "n1 remembers ${received:-no} entries, expected 100000: $(cat "$out/status")" >&2
    exit 1
  fi
  stop
  clear_data
  printf '%-6s %9.1f %11.1f %9s\n' "$round" "$idle" "$loaded" "$took"
  echo "$idle" >>"$out/idle"; echo "$loaded" >>"$out/loaded"; echo "$took" >>"$out/took"
done
printf '%-6s %9.1f %11.1f %9s\n' median "$(median <"$out/idle")" "$(median <"$out/loaded")" "$(median <"$out/took")"
