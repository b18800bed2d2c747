#!/usr/bin/env bash
# Mutation testing of the checkers: lists the changed operators, conditions and match arms that no test
# detects. There are about 3900 mutants, and each takes about half a minute.
#
# Usage: scripts/dev/mutate-checkers.sh [PART/OF]     every 40th by default: 1/40
# Needs: cargo install cargo-mutants cargo-nextest
#
# Surviving mutants in part 7/600 and the first half of 17/60, and why they survive:
#   counter/additions.rs, queue/    off by one in the event order; no two events share a position
#   frontier/search.rs              a term that is 0 except in a deliberately broken checker
#   counter/additions.rs            the choice of additions listed with a read that is too low
#   transactions/mod.rs             the count of appends in the table of checkers
set -eu
cd "$(dirname "$0")/../.."
part=${1:-1/40}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
# cargo-mutants numbers parts from zero. Its exit code 2, for a surviving mutant, is expected here.
code=0
cargo mutants --package consistency-checker --test-package consistency-checker,splitbrain-workloads \
  --file 'workloads/checker/src/**' --test-tool nextest \
  --baseline skip --timeout 180 --sharding round-robin --shard "$((${part%/*} - 1))/${part#*/}" \
  --output "$out" -- --lib || code=$?
printf '\nnot noticed:\n'
cat "$out/mutants.out/missed.txt"
[ "$code" = 0 ] || [ "$code" = 2 ]
