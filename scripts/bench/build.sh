#!/usr/bin/env bash
# Measures build times: compiling a fresh clone of HEAD, running the tests, and rebuilding after a one-line
# change. The limits assume two idle cores and downloaded dependencies.
#
# Usage: scripts/bench/build.sh [--no-tests]      --no-tests skips the tests, which take minutes
# Exit 1 if a limit is exceeded.
set -eu
cd "$(dirname "$0")/../.."
tests=yes
if [ "${1:-}" = --no-tests ]; then tests=; fi

clone=$(mktemp -d)
log=$(mktemp)
trap 'rm -rf "$clone" "$log"' EXIT
git clone --quiet . "$clone"
cargo fetch --locked --quiet
cd "$clone"
missed=0

row() { # what, measured, bar, unit
  local verdict=met
  if [ "$2" -gt "$3" ]; then verdict=MISSED missed=1; fi
  printf '%-62s %5d %-2s  bar %4d  %s\n' "$1" "$2" "$4" "$3" "$verdict"
}

timed() { # command...: sets `seconds`
  local began=$SECONDS
  "$@" >"$log" 2>&1 || { tail -n 40 "$log"; exit 1; }
  seconds=$((SECONDS - began))
}

timed cargo build --locked
row 'cargo run -- run, until the gate begins' "$seconds" 240 s

timed cargo test --workspace --locked --no-run
compiled=$seconds
row 'cargo test --workspace after it, until the first test runs' "$compiled" 240 s
if [ -n "$tests" ]; then
  timed cargo test --workspace --locked
  row 'cargo test --workspace, whole' "$((compiled + seconds))" 540 s
fi

# The first call compiles dependencies with the features that this crate alone asks for.
timed cargo test -p splitbrain-workloads --lib --locked
sed -i '0,/^pub fn check(.*{$/s//&\n    std::hint::black_box(0);/' workloads/checker/src/types/counter/mod.rs
if git diff --quiet; then echo 'no line was changed: has checker/counter.rs another form?'; exit 1; fi
timed cargo test -p splitbrain-workloads --lib --locked
row 'one line of a checker changed, until its unit tests have run' "$seconds" 20 s
exit "$missed"
