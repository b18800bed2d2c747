#!/usr/bin/env bash
# Runs a suite several times, and prints each exit code and duration. Busy loops imitate a shared CI runner.
#
#   scripts/bench/gate.sh PROGRAM [LOOPS] [TIMES] [TARGET]
#
# Without a TARGET it runs the release gate, and otherwise that target's standard suite. The TARGET `readme` is the
# store that the README describes to `splitbrain init`.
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

mkdir -p "$out/bin"
target=${4:-}
if [ "$target" = readme ]; then
  ln -sf "$program" "$out/bin/splitbrain"
  PATH=$(realpath "$out/bin"):$PATH
  init=$(sed -n '/^splitbrain init my-store/,/^splitbrain run/{/^splitbrain run/!p}' "$(dirname "$0")/../../README.md")
  (cd "$out" && sh -c "$init --force" >/dev/null) || exit 2
  target=$out/my-store.yaml
fi

for _ in $(seq "$loops"); do
  # The timeout ends a loop even if this script is killed.
  timeout $((times * 600)) sh -c 'while :; do :; done' &
  pids+=($!)
done

for seed in $(seq "$times"); do
  began=$SECONDS
  "$program" run ${target:+--standard "$target"} --quiet --seed "$seed" --out "$out/runs" >"$out/$seed.log" 2>&1
  code=$?
  echo "seed $seed: exit code $code after $((SECONDS - began)) s, $(grep -c '^BUSY' "$out/$seed.log") repeated"
done
