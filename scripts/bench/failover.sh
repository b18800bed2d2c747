#!/usr/bin/env bash
# Measures failover in a local three-node cluster of the built-in store: the time from killing or pausing
# the leader until the next acknowledged write.
#
# Usage: scripts/bench/failover.sh [TRIALS]      (20 trials of each kind)
#
# Profile raft, with fsync on every node. The trials use SIGKILL, which peers detect by the closed
# connection, and SIGSTOP, which they detect only by a timeout; each with the default timeouts and with fast
# ones. The old leader returns after each trial, and the next begins when all nodes agree on a leader.
#
# Prints every trial, and the median, minimum, maximum and target of each kind. A trial is discarded if
# other programs used more than 10 % of the CPU. Exit 3 if fewer than half of a kind's trials remain, and 1
# if a median misses its target.
set -eu
cd "$(dirname "$0")/../.."
trials=${1:-20}
foreign_max=10
# shellcheck disable=SC2034 # Selected by name.
default=()
# shellcheck disable=SC2034
fast=(--set heartbeat=15ms --set election-timeout=75ms)
# Time-outs, signal, target in milliseconds.
kinds=('default kill 150' 'default stop 500' 'fast kill 60' 'fast stop 150')
command -v curl >/dev/null || { echo "curl: not found on PATH" >&2; exit 2; }
. scripts/bench/cluster.sh

# Prints the number of the leader, once there is exactly one and all nodes are in the same epoch.
agreed() {
  local _ n says epochs leads
  for _ in $(seq 600); do
    epochs=() leads=()
    for n in 1 2 3; do
      says=$(curl -sf -m 1 "http://$ip:2100$n/metrics") || continue
      epochs+=("$(awk '$1 == "splitbrain_epoch" { print $2 }' <<<"$says")")
      if grep -qx 'splitbrain_is_leader 1' <<<"$says"; then leads+=("$n"); fi
    done
    if [ "${#epochs[@]},${#leads[@]}" = 3,1 ] && [ "${epochs[0]},${epochs[1]}" = "${epochs[1]},${epochs[2]}" ]; then
      echo "${leads[0]}"
      return
    fi
    sleep 0.05
  done
  echo "the nodes do not agree on a leader within 30 s" >&2
  cat "$out"/n?.log >&2
  return 1
}

printf 'store  %s, profile raft, fdatasync on all nodes, three nodes\n' "$("$node" --version)"
printf 'fast   %s\n\n' "${fast[*]}"
printf '%-8s %-6s %-6s %9s %9s\n' timeouts signal trial ms others_%
: >"$out/trials"
for kind in "${kinds[@]}"; do
  read -r timeouts signal target <<<"$kind"
  declare -n flags=$timeouts
  start_store "${flags[@]}"
  for trial in $(seq "$trials"); do
    victim=$(agreed)
    arguments=(--victim "${pids[victim - 1]}" --signal "$signal")
    for n in 1 2 3; do
      [ $n = "$victim" ] || arguments+=(--survivor "$ip:2100$n" --pid "${pids[n - 1]}")
    done
    numbers=$("$load" failover "${arguments[@]}")
    read -r took foreign <<<"$numbers"
    printf '%-8s %-6s %-6s %9s %9s\n' "$timeouts" "$signal" "$trial" "$took" "$foreign"
    echo "$timeouts-$signal $target $took $foreign" >>"$out/trials"
    if [ "$signal" = kill ]; then
      wait "${pids[victim - 1]}" 2>/dev/null || true
      start_node "$victim" "${flags[@]}"
      # The restarted node replaces the killed process.
      pids[victim - 1]=${pids[-1]}
      unset 'pids[-1]'
    else
      kill -CONT "${pids[victim - 1]}"
    fi
  done
  stop
  clear_data
done

echo
sort -k1,1 -k3,3n "$out/trials" | awk -v most="$foreign_max" -v trials="$trials" '
  !($1 in target) { order[++kinds] = $1 }
  { target[$1] = $2 }
  $4 > most { void[$1]++; next }
  { took[$1, ++count[$1]] = $3 }
  END {
    for (i = 1; i <= kinds; i++) {
      kind = order[i]
      n = count[kind] + 0
      if (n * 2 < trials) {
        printf "%-13s no result: %d of %d trials count, %d are void\n", kind, n, trials, void[kind]
        short = 1
        continue
      }
      median = n % 2 ? took[kind, (n + 1) / 2] : (took[kind, n / 2] + took[kind, n / 2 + 1]) / 2
      met = median <= target[kind]
      printf "%-13s median %.0f ms (%.0f to %.0f over %d trials, %d void), target %d ms: %s\n",
        kind, median, took[kind, 1], took[kind, n], n, void[kind], target[kind],
        met ? "met" : "MISSED"
      if (!met) missed = 1
    }
    exit missed ? 1 : short ? 3 : 0
  }'
