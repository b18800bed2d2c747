#!/usr/bin/env bash
# Measures the timing accuracy of replays: records a run with about thirty random faults, replays it TIMES
# times, and prints the order and times of the faults.
# Usage: scripts/bench/replay.sh [TIMES] [SEED]      (3 times, seed 1; about a minute and a half each)
# Exit 1 if the order differs or a fault is off by more than 50 ms. Needs an idle machine.
# SPLITBRAIN=FILE uses that binary instead of building one.
set -eu
cd "$(dirname "$0")/../.."
times=${1:-3} seed=${2:-1}
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --release --quiet; fi
splitbrain=$(realpath "${SPLITBRAIN:-target/release/splitbrain}")
folder=$(realpath "$(mktemp -d)")
trap 'rm -rf "$folder"' EXIT
cd "$folder"
cat >many.yaml <<'SUITE'
suite: many
target: store
tests:
  - name: many
    workload: register
    rate: 200
    duration: 40s
    mix:
      pause: 300ms
      at-most: 30
      faults:
        - kill: { node: leader, for: 300ms, weight: 3 }
        - kill: { node: random, for: 200ms, weight: 2 }
        - stop: { node: follower, for: 300ms }
        - pause: { node: leader, for: 700ms, weight: 2 }
        - partition: { isolate: leader, for: 900ms, weight: 2 }
        - partition: { groups: random, for: 700ms }
        - delay: { node: all, by: 20ms, for: 500ms }
        - half-open: { node: leader, for: 600ms }
SUITE
"$splitbrain" run many.yaml --seed "$seed" --quiet --out first >/dev/null 2>&1 || true
missed=0
for _ in $(seq "$times"); do
  "$splitbrain" replay first/latest --quiet --out again >report 2>/dev/null || true
  sed -n '/^  order/,/^  victims/p' report
  grep -q '^  order *the same' report || missed=1
  # `30 of 30 faults began within 50 ms of ...`
  sed -n 's/^  times *\([0-9]*\) of \([0-9]*\) faults.*/\1 \2/p' report | {
    read -r kept all && [ "$kept" = "$all" ]
  } || missed=1
  rm -rf again
done
[ "$missed" = 0 ] && echo 'every order the same, every fault within 50 ms' || echo 'MISSED'
exit "$missed"
