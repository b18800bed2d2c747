#!/usr/bin/env bash
# Runs suites of real stores in parallel, and counts how often each one passed.
#
# Usage: scripts/dev/try-stores.sh DIRECTORY SUITE...
# A suite is what follows `splitbrain run`, such as `redis` or `'nats --only leader-killed'`.
# `'driver conform redis'` is the conformance test of a driver.
# TIMES=N runs each suite N times (1), JOBS=N runs N suites at a time (3: they wait most of the time).
# SPLITBRAIN=FILE uses that binary instead of building one. splitbrain install installs the stores.
# The runs stay in DIRECTORY. Exit 1 when a suite did not pass.
# It also names each passing run in DIRECTORY, of a store with one leader, in which less than half of the
# operations outside faults succeeded. That is no failure, because a busy machine lowers this share.
set -eu -o pipefail
[ $# -ge 2 ] || { echo "usage: scripts/dev/try-stores.sh DIRECTORY SUITE..." >&2; exit 2; }
root=$(dirname "$0")/../..
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --quiet --locked --manifest-path "$root/Cargo.toml"; fi
export SPLITBRAIN=${SPLITBRAIN:-$root/target/debug/splitbrain} out=$1
shift
results=$(mktemp)
trap 'rm "$results"' EXIT

# Prints the suite, the exit code and the seconds. The report is shown only if the suite did not pass.
run() {
  local began=$SECONDS code=0 report words
  read -ra words <<<"$1"
  [ "${words[0]}" = driver ] || words=(run "${words[@]}")
  echo "started  suite $1" >&2
  report=$("$SPLITBRAIN" "${words[@]}" --quiet --out "$out" 2>&1) || code=$?
  [ "$code" = 0 ] || printf '\n== %s ended with exit %s\n%s\n' "$1" "$code" "$report" >&2
  printf '%s\t%s\t%s\n' "$1" "$code" $((SECONDS - began))
}
export -f run
# shellcheck disable=SC2016 # The inner shell expands this.
for _ in $(seq "${TIMES:-1}"); do printf '%s\n' "$@"; done |
  xargs -d '\n' -n 1 -P "${JOBS:-3}" bash -c 'run "$1"' - >"$results"

python3 - "$out" <<'END' || echo "warning: cannot count the successes outside faults" >&2
import json, pathlib, sys

for file in sorted(pathlib.Path(sys.argv[1]).glob("[0-9]*/summary.json")):
    for run in json.loads(file.read_text())["runs"]:
        percent = run.get("ok_outside_faults")
        # `leaders` is absent for a store with one leader.
        if run["result"] != "pass" or "leaders" in run:
            continue
        if percent is None:
            print(f"note     no operation outside faults was counted in {file.parent / run['directory']}")
        elif percent < 50:
            print(f"note     only {percent} % ok outside faults in {file.parent / run['directory']}")
END

LC_ALL=C sort "$results" | awk -F '\t' '
  $1 != suite { tell(); suite = $1; runs = passed = longest = 0 }
  { runs++; passed += $2 == 0; if ($3 > longest) longest = $3 }
  END { tell(); exit failed }
  function tell() {
    if (!runs) return
    if (passed < runs) failed = 1
    printf "%-8s suite %s: %d of %d passed, in %d s at most\n", passed < runs ? "FAILED" : "ok", suite, passed, runs, longest
  }'
