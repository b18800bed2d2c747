#!/usr/bin/env bash
# Runs the standard suite on each seeded bug of the built-in store, and prints which test catches it.
# Usage: scripts/bench/seeded-bugs.sh [--out DIRECTORY] [PATTERN...]
# SPLITBRAIN=FILE uses that binary instead of building one.
set -eu
root=$(dirname "$0")/../..
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --release --quiet --manifest-path "$root/Cargo.toml"; fi
SPLITBRAIN=${SPLITBRAIN:-$root/target/release/splitbrain} exec python3 -B "$root/scripts/bench/seeded_bugs.py" "$@"
