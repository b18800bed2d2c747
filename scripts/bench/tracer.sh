#!/usr/bin/env bash
# Measures what the tracer costs: a reading of a false clock, and a wait with a timeout.
# Takes a minute and a half, and needs `splitbrain install hashicorp-raft`. Exit 1 above a limit.
#
#   scripts/bench/tracer.sh [PROGRAM]
#
# Run it on an idle machine.
set -eu
root=$(realpath "$(dirname "$0")/../..")
if [ $# -eq 0 ]; then
  cargo build --quiet --release --manifest-path "$root/Cargo.toml"
  set -- "${CARGO_TARGET_DIR:-$root/target}/release/splitbrain"
fi
program=$(realpath "$1")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
cc -O2 -o tracer "$root/scripts/bench/tracer.c"

# Under a wrong rate every wait is translated, which is the slowest case.
cat >suite.yaml <<END
suite: bench
target:
  nodes: 1
  run: $scratch/tracer 2 {client.host} {client.port}
  driver: python3 $root/harness/tests/programs/memory_driver.py 0 /nowhere
  can: [atomic-list]
tests:
  - { name: drift, workload: set, rate: 10, duration: 10s, faults: [{ clock-drift: { node: n1, rate: 200%, at: 0s, for: 9s } }] }
END
"$program" run suite.yaml --quiet >/dev/null
traced=$(cat runs/latest/drift/nodes/n1/stdout.log)
native=$(./tracer 1)

echo "$native $traced" | awk '{
  printf "clock reading: %.0f ns, false %.0f ns: %.2f times (limit 2)\n", $1, $3, $3 / $1
  printf "timed wait:    %.1f us more (limit 30)\n", ($4 - $2) / 1000
  exit !($3 <= 2 * $1 && $4 - $2 <= 30000)
}'
