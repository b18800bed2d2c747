#!/usr/bin/env bash
# Runs the release gate beside busy loops, as on a shared CI runner, and prints each exit code and duration.
#
#   scripts/bench/busy-gate.sh PROGRAM [LOOPS] [TIMES]
set -u
program=$(realpath -e "${1:?name the splitbrain program}") || exit 2
loops=${2:-8}
times=${3:-10}
out=${OUT:-$(mktemp -d)}

pids=()
clean_up() {
  [ "${#pids[@]}" = 0 ] || kill "${pids[@]}"
  [ -n "${OUT:-}" ] || rm -rf "$out"
}
trap clean_up EXIT

for _ in $(seq "$loops"); do
  # The timeout ends a loop even if this script is killed.
  timeout $((times * 600)) sh -c 'while :; do :; done' &
  pids+=($!)
done

mkdir -p "$out"
for seed in $(seq "$times"); do
  began=$SECONDS
  "$program" run --quiet --seed "$seed" --out "$out/runs" >"$out/$seed.log" 2>&1
  code=$?
  echo "seed $seed: exit code $code after $((SECONDS - began)) s, $(grep -c '^BUSY' "$out/$seed.log") repeated"
done
