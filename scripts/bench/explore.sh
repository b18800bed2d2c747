#!/usr/bin/env bash
# Measures how many plans a minute `splitbrain explore` runs, and who uses the processors meanwhile.
#
#   scripts/bench/explore.sh [TARGET] [SECONDS]                 # etcd, 120
#   SPLITBRAIN=target/debug/splitbrain scripts/bench/explore.sh # another build, also of an earlier commit
#
# Run it on an idle machine.
set -eu
cd "$(dirname "$0")/../.."
if [ -z "${SPLITBRAIN:-}" ]; then
  cargo build --release --locked
  SPLITBRAIN=${CARGO_TARGET_DIR:-target}/release/splitbrain
fi
exec python3 scripts/bench/explore.py "$SPLITBRAIN" "${1:-etcd}" "${2:-120}"
