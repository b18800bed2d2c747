#!/usr/bin/env bash
# Mutation testing of the checkers: lists the changed operators, conditions and match arms that no test
# detects. There are thousands of mutants, and each needs a build and a run of the tests.
#
# Usage: scripts/dev/mutate-checkers.sh [PART/OF]     every 40th by default: 1/40
# Needs: cargo install cargo-mutants cargo-nextest
set -eu
cd "$(dirname "$0")/../.."
part=${1:-1/40}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
# cargo-mutants numbers parts from zero. Its exit code 2, for a surviving mutant, is expected here.
code=0
cargo mutants --package consistency-checker --exclude '**/recheck/**' --exclude '**/api/**' \
  --file 'workloads/checker/src/**' --test-tool nextest \
  --baseline skip --timeout 180 --sharding round-robin --shard "$((${part%/*} - 1))/${part#*/}" \
  --output "$out" || code=$?
printf '\nnot noticed:\n'
cat "$out/mutants.out/missed.txt"
[ "$code" = 0 ] || [ "$code" = 2 ]
