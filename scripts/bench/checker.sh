#!/usr/bin/env bash
# Measures the speed of the checkers. Exit 1 if a limit is exceeded.
#
# Usage: scripts/bench/checker.sh [HISTORIES]
#   a directory of recorded histories; default SPLITBRAIN_HISTORIES. Without it, `corpus` is skipped.
#
# Histories are generated in-process from a correct register with one hot key: half reads, a tenth
# compare-and-sets, and the rest writes of unique values. Rates are per CPU time of one thread.
#
#   memory    1 M and 10 M operations in memory, 5 to 50 clients, 0 to 5 % never answered: 15 M/s
#   file      1 M from JSON lines to the verdict: at most 1.5 times a bare typed parse of the file
#   stream    100 M operations, none of which is kept: at most 8 GB
#   workload  siblings and counters without sums, 1 M operations, all checkers: at most 5 s each
#   porcupine a port of Porcupine to Rust (porcupine-rs) on the same small histories, for the ratio
#   files     EDN histories, valid and with one altered read, through the whole program: CPU time and
#             peak memory, compared with the Porcupine port for registers
#   levels    read committed, read atomic and causal on 1 M steps: scripts/bench/levels.sh
#   orders    register transactions of stores that are not strictly serializable: scripts/bench/orders.sh
#   eventual  the levels eventual and regular on 1 M operations: scripts/bench/eventual.sh
#   corpus    the folder's porcupine/jepsen-etcd within 5 ms, its knossos within 100 ms
#
# With less memory or time: STREAM=10000000 scripts/bench/checker.sh
set -eu
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
CARGO_TARGET_DIR=$target/bench cargo build --release --quiet --locked --manifest-path scripts/bench/checker/Cargo.toml
bench=$target/bench/release/splitbrain-bench-checker
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
missed=0
bar() { # figure comparison limit name
  if awk -v x="$1" -v y="$3" "BEGIN { exit !(x $2 y) }"; then return; fi
  echo "MISSED: $4 is $1, expected $2 $3"
  missed=1
}

echo 'memory      ops  clients  unanswered_%  M_ops/s  verdict'
for ops in 1000000 10000000; do
  for cell in '5 0' '20 1' '50 5'; do
    read -r clients unanswered <<<"$cell"
    read -r _ rate verdict < <("$bench" memory --ops $ops --clients "$clients" --indeterminate "$unanswered")
    printf 'memory %8s  %7s  %12s  %7s  %s\n' $ops "$clients" "$unanswered" "$rate" "$verdict"
    bar "$rate" '>=' 15 "the rate of $ops operations of $clients clients"
    [ "$verdict" = pass ] || { echo "MISSED: judged $verdict"; missed=1; }
  done
done
read -r _ rate verdict < <("$bench" memory --stale --rounds 1)
printf 'memory %8s  %7s  %12s  %7s  %s   (one stale read)\n' 1000000 20 1 "$rate" "$verdict"
[ "$verdict" = fail ] || { echo "MISSED: judged $verdict"; missed=1; }

read -r ours parse ratio < <("$bench" file --path "$out/history.jsonl")
echo "file      1 M operations: to the verdict $ours ms, bare typed parse $parse ms, ratio $ratio"
bar "$ratio" '<=' 1.5 'the ratio to a bare typed parse'

stream=${STREAM:-100000000}
read -r both alone peak verdict < <("$bench" stream --ops "$stream" --clients 50)
echo "stream    $stream operations: $both s, of which $alone s make them; peak $peak MB; $verdict"
bar "$peak" '<=' 8192 'the peak of memory in MB'
[ "$verdict" = pass ] || { echo "MISSED: judged $verdict"; missed=1; }

while read -r level spec; do
  read -r seconds verdict < <("$bench" workload "$spec" --consistency "$level")
  echo "workload  $spec, $level: 1 M operations in $seconds s, $verdict"
  bar "$seconds" '<=' 5 "the time of $spec, $level"
  [ "$verdict" = pass ] || { echo "MISSED: judged $verdict"; missed=1; }
done <<'ROWS'
eventual {"siblings":{}}
eventual {"counter":{"sums":false}}
linearizable {"counter":{"sums":false}}
ROWS

for cell in '1000 5' '10000 5' '1000 10' '10000 10' '1000 20'; do
  read -r ops clients <<<"$cell"
  read -r ours its verdict < <("$bench" porcupine --ops "$ops" --clients "$clients")
  awk -v o="$ours" -v i="$its" -v n="$ops" -v c="$clients" -v v="$verdict" 'BEGIN {
    printf "porcupine %6d operations, %2d clients: ours %.3f ms, its %.1f ms (%s), ratio %.0f\n",
      n, c, o, i, v, i / o }'
done

# Columns: kind, operations, unanswered operations, limits in seconds and megabytes, options of `check`.
cargo build --release --quiet --locked
splitbrain=$target/release/splitbrain
echo 'files       kind       ops  seed  read     seconds     MB  exit'
while read -r kind ops unanswered most_s most_mb options; do
  for seed in ${SEEDS:-1 2}; do
    for read in right altered; do
      altered=; wanted=0
      if [ $read = altered ]; then altered=--altered; wanted=1; fi
      "$bench" events "$kind" --ops "$ops" --unanswered "$unanswered" --seed "$seed" $altered \
        --path "$out/history.edn"
      # The options must be split into arguments.
      # shellcheck disable=SC2086
      read -r seconds peak code < <("$bench" measure -- "$splitbrain" check $options "$out/history.edn")
      printf 'files   %8s  %8s  %4s  %-7s  %7s  %5s  %4s\n' "$kind" "$ops" "$seed" $read "$seconds" "$peak" "$code"
      bar "$seconds" '<=' "$most_s" "the time of $kind $ops, seed $seed, $read"
      bar "$peak" '<=' "$most_mb" "the memory of $kind $ops, seed $seed, $read"
      # A search with a budget may end undecided.
      if [ "$code" != $wanted ] && ! { [ -n "$options" ] && [ "$code" = 3 ]; }; then
        echo "MISSED: $kind $ops, seed $seed, $read: exit code $code, expected $wanted"
        missed=1
      fi
      case $kind in register | cas)
        echo "        porcupine on the same file: $("$bench" porcupine-file "$out/history.edn")" ;;
      esac
    done
  done
done <<'ROWS'
register 1000000 1 3 4096
bank 1000000 0 4 4096
append 1000000 1 5 1024
wr 1000 0 0.1 1024
wr 1000000 1 10 4096
counter 100000 1 0.5 1024
cas 5000 1 5 4096
cas 100000 1 66 4096 --budget 60s
ROWS

scripts/bench/levels.sh "$splitbrain" || missed=1
scripts/bench/orders.sh "$splitbrain" || missed=1
scripts/bench/eventual.sh "$splitbrain" || missed=1

histories=${1:-${SPLITBRAIN_HISTORIES:-}}
if [ -z "$histories" ]; then
  echo 'corpus    not measured: no folder of recorded histories was given'
else
  read -r count all longest name < <("$bench" corpus "$histories/porcupine/jepsen-etcd")
  echo "corpus    $count etcd logs in $all ms, the longest $longest ms"
  bar "$all" '<=' 5 'the time of the etcd logs in ms'
  read -r count all longest name < <(find "$histories/knossos" -type f -exec "$bench" corpus {} +)
  echo "corpus    $count knossos histories in $all ms, the longest $longest ms (${name##*/})"
  bar "$all" '<=' 100 'the time of the knossos histories in ms'
  read -r count all longest name < <("$bench" corpus "$histories/porcupine/kv")
  echo "corpus    $count maps of strings in $all ms, the longest $longest ms (${name##*/})"
fi
exit $missed
