#!/usr/bin/env bash
# Checks that `splitbrain gate --baseline` tells noise from a regression. Runs of the same build must raise
# no alarm, and runs that recover half as fast must raise one. Other load on the machine is part of the
# test. Takes about fifteen minutes.
#
# Usage: scripts/dev/try-baseline.sh [SAME] [SLOWER]      the number of comparisons of each kind (20 and 10)
# SUITE=NAME uses another suite, such as that of a real store; then only SAME applies.
# SPLITBRAIN=FILE uses that binary instead of building one.
# Exit 1 after a false or a missed alarm.
set -eu
cd "$(dirname "$0")/../.."
same=${1:-20} slower=${2:-10}
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --quiet --locked; fi
splitbrain=$(realpath "${SPLITBRAIN:-target/debug/splitbrain}")
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# Imitate two builds of a store: the programs differ, and the suite is the same.
cat >"$out/node" <<SH
#!/bin/sh
exec "$splitbrain" node "\$@" --set "election-timeout=\$(cat "$out/election-timeout")"
SH
chmod +x "$out/node"
# A paused leader keeps its connections open, so the other nodes wait for the election timeout.
cat >"$out/suite.yaml" <<'YAML'
suite: leader-silent
target:
  like: store
  run: >-
    ./node --id {node} --cluster {cluster} --data-dir {data} --client-listen {client}
    --peer-listen {peer} [--peer={others.node}={others.dial}...]
defaults: { clients: 6, rate: 300, duration: 5s, timeout: 1s }
runs:
  - name: paused
    workload: { register: { keys: 4 } }
    faults: [{ pause: { node: leader, at: 1s, for: 2500ms } }]
  - name: paused-again
    workload: { register: { keys: 4 } }
    faults: [{ pause: { node: leader, at: 1s, for: 2500ms } }]
  - name: cut-off
    workload: { register: { keys: 4 } }
    faults: [{ partition: { isolate: leader, at: 1s, for: 2500ms } }]
YAML

suite=$out/suite.yaml
if [ -n "${SUITE:-}" ]; then suite=$SUITE slower=0; fi

echo 300ms >"$out/election-timeout"
"$splitbrain" run "$suite" --repeat 5 --quiet --out "$out/baseline" >"$out/log" || { cat "$out/log"; exit 1; }
failed=0
compare() { # name, election timeout, number of comparisons, expected exit code
  local right=0 code
  echo "$2" >"$out/election-timeout"
  for number in $(seq "$3"); do
    "$splitbrain" run "$suite" --quiet --out "$out/$1-$number" >"$out/log" || { cat "$out/log"; exit 1; }
    code=0
    "$splitbrain" gate "$out/$1-$number/latest" --baseline "$out/baseline/latest" >"$out/gate" || code=$?
    if [ "$code" = "$4" ]; then right=$((right + 1)); else cat "$out/gate"; fi
  done
  printf '%-7s exit %s in %s of %s comparisons\n' "$1" "$4" "$right" "$3"
  [ "$right" = "$3" ] || failed=1
}
compare usual 300ms "$same" 0
# This election timeout doubles the time that clients wait, which includes more than the election.
compare slower 1s "$slower" 1
exit $failed
