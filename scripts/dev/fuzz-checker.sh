#!/usr/bin/env bash
# Fuzzes the checkers against brute-force checkers that try every order, in resumable batches.
#
# Usage: scripts/dev/fuzz-checker.sh [--part I/N] [SECONDS] [MODEL]...      (60 s for each of all models)
#
# --part 2/5 takes every fifth seed, starting with the second, so that five machines can share the work.
# Concatenate their records, and `FUZZ_RECORD=FILE scripts/dev/fuzz-checker.sh 0` prints the totals.
#
# The pseudo-model "parsers" feeds damaged files to every reader; there, "impossible" means rejected.
#
# Each batch (BATCH=20000 histories) uses the next unused seed of its model, and appends a line to the
# record: model, seed, histories, impossible histories. A disagreement prints the history and exits with 1.
# The record is target/proofs/fuzz-checker.txt, or FUZZ_RECORD.
set -eu
cd "$(dirname "$0")/../.."
part=1 parts=1
if [ "${1:-}" = --part ]; then
  part=${2%/*} parts=${2#*/}
  if ! [[ $2 =~ ^[0-9]+/[0-9]+$ ]] || ((part < 1 || part > parts)); then
    echo "--part: expected a part such as 2/5, the second of five, got $2" >&2
    exit 2
  fi
  shift 2
fi
seconds=${1:-60}
shift || true
models=("$@")
[ $# -gt 0 ] || models=(register set repeats residue list transactions idempotent-retry counter queue unique-ids bank sessions
  old-reads key-value multi-register mutex sums fifo-queue unordered-queue lock parsers)
record=${FUZZ_RECORD:-target/proofs/fuzz-checker.txt}
batch=${BATCH:-20000}
mkdir -p "$(dirname "$record")"
touch "$record"
for model in "${models[@]}"; do
  package=consistency-checker
  [ "$model" != parsers ] || package=splitbrain-import
  tests=$(cargo test --release --quiet -p $package --lib --no-run --message-format json |
    sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
  end=$((SECONDS + seconds))
  while [ $SECONDS -lt $end ]; do
    last=$(awk -v m="$model" '$1 == m && $2 > last { last = $2 } END { print last + 0 }' "$record")
    seed=$((last + 1))
    while [ $((seed % parts)) -ne $((part % parts)) ]; do seed=$((seed + 1)); done
    out=$(SPLITBRAIN_FUZZ="$model $seed $batch" SPLITBRAIN_FUZZ_RECORD=$record "$tests" --ignored --nocapture fuzz::a_batch_of_random 2>&1) || {
      echo "$out"
      exit 1
    }
  done
  awk -v m="$model" '$1 == m { n += $3; bad += $4 }
    END { printf "%-15s %12d histories so far, %12d impossible (%.0f %%), no disagreement\n", m, n, bad, n ? 100 * bad / n : 0 }' "$record"
done
