#!/usr/bin/env bash
# Measures how the built-in store scales when every node has the same small share of a processor.
# Usage: scripts/bench/scaling.sh [--rounds N] [--seconds S] [--percent P]      (--help has more)
set -eu
cd "$(dirname "$0")/../.."
cargo build --release --quiet -p splitbrain-node
CARGO_TARGET_DIR=$PWD/target/bench cargo build --release --quiet --locked --manifest-path scripts/bench/load/Cargo.toml
exec python3 scripts/bench/scaling.py target/release/splitbrain-node target/bench/release/splitbrain-bench "$@"
