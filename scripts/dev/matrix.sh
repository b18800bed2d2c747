#!/usr/bin/env bash
# Runs the mutation test of the harness: a flaw of the test store must not pass, and a harmless variant must
# not fail. docs/internals/extending.md explains it.
#
#   scripts/dev/matrix.sh                 # every cell, and a replay of each
#   scripts/dev/matrix.sh --covering      # a part with every row and column, as in CI
#   scripts/dev/matrix.sh bank. .slow-stop
set -eu
cd "$(dirname "$0")/../.."

# This builds both programs with the features of the tests, so nothing is compiled twice.
cargo test --workspace --locked --no-run --quiet
exec "${CARGO_TARGET_DIR:-target}/debug/splitbrain-matrix" run "$@"
