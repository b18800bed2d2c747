#!/usr/bin/env bash
# Compares the built-in store with etcd, alternating between local clusters of three nodes.
#
# Usage: scripts/bench/store.sh [ROUNDS] [SECONDS] [LOAD]      (5 rounds of 3 s a cell)
#   LOAD, such as 'put 1', selects one load and skips async and the other models.
#   With `models`, the store is compared only with those, and etcd is not needed.
#   With `baseline`, it is compared only with another build of splitbrain-node, which BASELINE=FILE names.
#
# store: profile raft over HTTP/JSON. etcd: the one on PATH with its defaults, over gRPC. etcd-json: the
# same through its JSON gateway. async: the store with replication=async, to show the cost of a majority.
# multi-leader, leaderless: the store with these profiles; their clients are spread over all nodes.
# All use fsync on every node, 10 000 keys, 256-byte values, one connection per client, all requests to the
# leader if there is one, and one second of warm-up. Prints every measurement, and for each load the median
# of the per-round ratios.
#
# A measurement and its ratio are discarded if other programs used more than 10 % of the CPU. Exit 3 if a
# load has fewer than five ratios.
set -eu
cd "$(dirname "$0")/../.."
rounds=${1:-5} seconds=${2:-3} only=${3:-}
foreign_max=10
case $only in
  '') targets=(store etcd etcd-json async multi-leader leaderless) ;;
  models) targets=(store multi-leader leaderless) ;;
  baseline) targets=(store baseline) baseline=${BASELINE:?name the other splitbrain-node} ;;
  *) targets=(store etcd etcd-json) ;;
esac
[ "${targets[1]}" != etcd ] || command -v etcd >/dev/null ||
  { echo "etcd: not found on PATH; help: install etcd-server" >&2; exit 2; }
command -v curl >/dev/null || { echo "curl: not found on PATH" >&2; exit 2; }
. scripts/bench/cluster.sh

# Prints the loads for a target.
loads_of() {
  case $1:$only in
    async:* | multi-leader:*) echo 'put 64' ;;
    leaderless:* | *:models) printf '%s\n' 'put 64' 'get 64' ;;
    *: | *:baseline) printf '%s\n' 'put 1' 'put 64' 'get 64' ;;
    *) printf '%s\n' "$only" ;;
  esac
}
start() {
  case $1 in
    store) start_store ;;
    baseline) node=$baseline start_store ;;
    async) start_store --set replication=async ;;
    multi-leader | leaderless) profile=$1 start_store ;;
    etcd | etcd-json) start_etcd ;;
  esac
}
# Prints the numbers of the nodes that get the requests, when they are ready.
entries_of() {
  case $1 in
    etcd*) leader_of etcd ;;
    store | async | baseline) leader_of store ;;
    *) writable_nodes ;;
  esac
}

printf 'store      %s, profile raft, fdatasync on all nodes, HTTP/JSON\n' "$("$node" --version)"
if [ "${targets[1]}" = etcd ]; then
  printf 'etcd       %s, defaults, fsync on all nodes, gRPC\n' "$(etcd --version | head -n 1)"
  printf 'etcd-json  the same by its JSON gateway\n'
  printf 'async      the store with replication=async\n'
  printf 'The store cannot read old revisions, has no authentication and keeps all keys in memory;\n'
  printf 'etcd has no switches. Both have transactions; neither encrypts here.\n'
fi
echo
printf '%-6s %-8s %-12s %10s %9s %9s %9s\n' round load target per_s p50_ms p99_ms others_%
: >"$out/cells"
for round in $(seq "$rounds"); do
  for target in "${targets[@]}"; do
    start "$target"
    entries=$(entries_of "$target")
    case $target in etcd*) speaks=$target ;; *) speaks=store ;; esac
    while read -r operation clients; do
      arguments=()
      for pid in "${pids[@]}"; do arguments+=(--pid "$pid"); done
      for n in $entries; do arguments+=(--address "$ip:2100$n"); done
      numbers=$("$load" --target "$speaks" --operation "$operation" \
        --clients "$clients" --seconds "$seconds" "${arguments[@]}")
      read -r rate p50 p99 foreign <<<"$numbers"
      printf '%-6s %-8s %-12s %10s %9s %9s %9s\n' "$round" "$operation-$clients" "$target" \
        "$rate" "$p50" "$p99" "$foreign"
      echo "$round $operation-$clients $target $rate $p99 $foreign" >>"$out/cells"
    done < <(loads_of "$target")
    stop
    clear_data
  done
done

# One ratio per round, load and other target, from the measurements that were not discarded.
awk -v most="$foreign_max" '
  $6 > most { void[$1, $2, $3] = 1 }
  { rate[$1, $2, $3] = $4; p99[$1, $2, $3] = $5; rounds[$1]; if ($3 != "store") pair[$2 " " $3] }
  END {
    for (both in pair) {
      split(both, names, " "); load = names[1]; other = names[2]
      count = 0; slower = 0; voids = 0; delete ratio
      for (round in rounds) {
        if ((round, load, "store") in void || (round, load, other) in void) { voids++; continue }
        ratio[++count] = rate[round, load, "store"] / rate[round, load, other]
        if (p99[round, load, "store"] > p99[round, load, other]) slower++
      }
      for (i = 2; i <= count; i++)
        for (j = i; j > 1 && ratio[j - 1] > ratio[j]; j--) {
          swap = ratio[j]; ratio[j] = ratio[j - 1]; ratio[j - 1] = swap
        }
      if (count < 5) {
        printf "%-8s store : %-12s no result: %d of at least 5 rounds count, %d are void\n",
          load, other, count, voids
        short = 1
        continue
      }
      median = count % 2 ? ratio[(count + 1) / 2] : (ratio[count / 2] + ratio[count / 2 + 1]) / 2
      printf "%-8s store : %-12s %.2f (%.2f to %.2f over %d rounds, %d void); p99 worse in %d\n",
        load, other, median, ratio[1], ratio[count], count, voids, slower
    }
    exit short ? 3 : 0
  }' "$out/cells"
