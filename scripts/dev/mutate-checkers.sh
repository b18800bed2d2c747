#!/usr/bin/env bash
# Do the tests of the checkers notice a mistake? Changes one operator, condition or arm after the other,
# and lists the changes that no test notices. Each takes about half a minute; there are some 3900.
#
# Usage: scripts/mutate-checkers.sh [PART/OF]     every 40th by default: 1/40
# Needs: cargo install cargo-mutants cargo-nextest
#
# What no test noticed in the parts 7/600 and 17/60 (the first half of it), and why that is so:
#   counter/additions.rs, queue.rs  a place in the order of events too many or too few: no two events share one
#   frontier/search.rs              a sum with what is 0 except in a checker that is wrong on purpose
#   counter/additions.rs            which additions are named beside a read that saw too little of them
#   transactions/mod.rs             how many appends are counted in the table of checkers
set -eu
cd "$(dirname "$0")/.."
part=${1:-1/40}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
# cargo-mutants counts parts from zero. It ends with 2 if a change was missed, which is what is asked for.
code=0
cargo mutants --package splitbrain-workloads --file 'workloads/src/checker/**' --test-tool nextest \
  --baseline skip --timeout 180 --sharding round-robin --shard "$((${part%/*} - 1))/${part#*/}" \
  --output "$out" -- --lib || code=$?
printf '\nnot noticed:\n'
cat "$out/mutants.out/missed.txt"
[ "$code" = 0 ] || [ "$code" = 2 ]
