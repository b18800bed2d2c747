#!/usr/bin/env bash
# Records the runs of reports/judge/tests/runs/record.yaml as cases for the judge's tests. Use an idle machine.
# Afterwards, run `SPLITBRAIN_UPDATE_SAMPLES=1 cargo test -p splitbrain-judge`, and read the diff.
#
# Usage: [SPLITBRAIN=PROGRAM] scripts/dev/record-runs.sh [ARGUMENTS OF `splitbrain run`]
set -eu -o pipefail
cd "$(dirname "$0")/../.."

cases=reports/judge/tests/runs
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# Many of the runs fail on purpose.
"${SPLITBRAIN:-target/debug/splitbrain}" run "$cases/record.yaml" --quiet --out "$out" "$@" || [ $? != 2 ]

for events in "$out"/latest/*/events.jsonl; do
  run=$(dirname "$events")
  case=$cases/real-$(basename "$run")
  mkdir -p "$case"
  cp "$events" "$case"
  gzip -cdf "$run"/history.jsonl* >"$case/history.jsonl"
done
