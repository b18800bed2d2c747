#!/usr/bin/env bash
# Measures the built-in store with shards, on local clusters of three nodes.
#
# Usage: scripts/bench/shards.sh [ROUNDS] [SECONDS]      (5 rounds of 3 s a cell)
#
# spread        writes of 64 clients at all nodes, with 1, 4 and 16 groups and without shards
# at-leader     the same at n1, after it was promoted in every group
# transaction   a transaction of two writes, in one group (local) or in two (cross), by 1 and 64 clients
# move          writes of 64 clients to a group, while it is idle otherwise (still), and while 100,000
#               other keys move from it to a second group and back (moving)
#
# All use the profile raft, fsync on every node, 10,000 keys and 256-byte values. Prints every measurement,
# and then the median of the per-round ratios of the rates. A ratio is discarded if other programs used more
# than 10 % of the CPU. Exit 3 if fewer than five rounds count for a ratio.
set -eu
cd "$(dirname "$0")/../.."
rounds=${1:-5} seconds=${2:-3}
foreign_max=10
command -v curl >/dev/null || { echo "curl: not found on PATH" >&2; exit 2; }
. scripts/bench/cluster.sh

# Waits until n1 can read from all of $1 groups. $2 is a pattern for its own
# role; with `leader`, n1 is promoted.
await_leaders() {
  local _
  for _ in $(seq 150); do
    [ "$(curl -sf "$ip:21001/status" | grep -o "\"role\":\"$2\"" | wc -l)" = "$1" ] &&
      curl -sf -o /dev/null "$ip:21001/kv?prefix=none" && return
    [ "$2" != leader ] || curl -sf -o /dev/null -X POST "$ip:21001/promote" || true
    sleep 0.2
  done
  echo "no leaders within 30 s" >&2
  cat "$out"/n?.log >&2
  return 1
}

# Usage: measure LOAD TARGET OPERATION CLIENTS NODE...
measure() {
  local name=$1 target=$2 operation=$3 clients=$4 arguments=() numbers
  shift 4
  for pid in "${pids[@]}"; do arguments+=(--pid "$pid"); done
  for n in "$@"; do arguments+=(--address "$ip:2100$n"); done
  numbers=$("$load" load --target store --operation "$operation" --clients "$clients" \
    --seconds "$seconds" "${arguments[@]}")
  # shellcheck disable=SC2086
  printf '%-6s %-15s %-10s %10s %9s %9s %9s\n' "$round" "$name" "$target" $numbers | tee -a "$out/cells"
}

# Writes the keys m000000 to m099999, 100 in each transaction.
fill() {
  local value batch
  value=$(printf 'v%.0s' $(seq 256))
  for batch in $(seq -f %04g 0 999); do
    printf '{"success":[%s]}' "$(seq -s, -f "{\"put\":{\"key\":\"m$batch%02g\",\"value\":\"$value\"}}" 0 99)" |
      curl -sSf -o /dev/null "$ip:21001/transaction" --data-binary @-
  done
}

# Moves those keys to group $1, and records the seconds that it took.
move() {
  curl -sSf -o /dev/null -w '%{time_total}\n' -H 'splitbrain-timeout-ms: 60000' "$ip:21001/shards/move" \
    -d "{\"start\":\"m\",\"end\":\"n\",\"to\":\"$1\"}" >>"$out/moves"
}

printf 'store  %s, profile raft, fdatasync on all nodes, HTTP/JSON\n\n' "$("$node" --version)"
printf '%-6s %-15s %-10s %10s %9s %9s %9s\n' round load target per_s p50_ms p99_ms others_%
for round in $(seq "$rounds"); do
  for target in unsharded shards-1 shards-4 shards-16; do
    groups=${target#shards-}
    if [ $target = unsharded ]; then groups=1 && start_store; else start_store --set "shards=$groups"; fi
    await_leaders "$groups" '[a-z]*'
    measure spread $target put 64 1 2 3
    await_leaders "$groups" leader
    measure at-leader $target put 64 1
    stop
    clear_data
  done

  # The keys that begin with k or m are in g1, and those with t in g2.
  start_store --set shards=2 --set partitioning=range --set splits=t
  await_leaders 2 '[a-z]*'
  for clients in 1 64; do
    measure "transaction-$clients" local transact-near $clients 1 2 3
    measure "transaction-$clients" cross transact-far $clients 1 2 3
  done
  fill
  measure move still put 64 1 2 3
  measure move moving put 64 1 2 3 &
  writer=$!
  while kill -0 $writer 2>/dev/null; do move g2 && move g1 || exit 1; done
  wait $writer
  stop
  clear_data
done

# Prints the median, the least and the greatest of the numbers on stdin, and their count.
summarize() {
  sort -g | awk -v least="$1" '
    { value[NR] = $1 }
    END {
      if (NR < least) { printf "no result: %d of at least %d count\n", NR, least; exit 3 }
      median = (value[int((NR + 1) / 2)] + value[int(NR / 2) + 1]) / 2
      printf "%.2f (%.2f to %.2f, %d measurements)\n", median, value[1], value[NR], NR
    }'
}
echo
code=0
while read -r name target base; do
  printf '%-15s %-21s ' "$name" "$target : $base"
  awk -v name="$name" -v target="$target" -v base="$base" -v most="$foreign_max" '
    $2 == name && $7 <= most { rate[$1, $3] = $4; rounds[$1] }
    END { for (r in rounds) if ((r, target) in rate && (r, base) in rate) print rate[r, target] / rate[r, base] }
  ' "$out/cells" | summarize 5 || code=3
done <<'RATIOS'
spread shards-1 unsharded
spread shards-4 shards-1
spread shards-16 shards-1
at-leader shards-1 unsharded
at-leader shards-4 shards-1
at-leader shards-16 shards-1
transaction-1 cross local
transaction-64 cross local
move moving still
RATIOS
printf '%-37s ' 'seconds to move 100,000 keys'
summarize 1 <"$out/moves"
exit $code
