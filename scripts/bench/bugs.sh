#!/usr/bin/env bash
# Measures how fast `splitbrain explore` finds known bugs, beside random faults.
# Usage: scripts/bench/bugs.sh [--budget SECONDS] [--seeds 1,2,3] [PATTERN...]      (--help has more)
# SPLITBRAIN=FILE uses that binary instead of building one.
set -eu
root=$(dirname "$0")/../..
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --release --quiet --manifest-path "$root/Cargo.toml"; fi
SPLITBRAIN=${SPLITBRAIN:-$root/target/release/splitbrain} exec python3 "$root/scripts/bench/bugs.py" "$@"
