# shellcheck shell=bash
# Runs the steps of a CI job, and keeps their results for its summary. Sourced by .ci/run.

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
chmod 755 "$out" # Servers and unprivileged users read and write here as their own users.
# A step runs in a shell of its own, where only exported variables and functions exist.
export SPLITBRAIN_CI_JOB=$out
# While this is set, a test fails if the machine lacks something that isn't listed (harness/tests/support/machine.rs).
export SPLITBRAIN_MAY_SKIP=${SPLITBRAIN_MAY_SKIP:-}
may_skip=" $SPLITBRAIN_MAY_SKIP "

# The tests start many small stores in Python. A version manager's wrapper on PATH takes longer to start than
# they do.
mkdir "$out/bin"
PATH=$out/bin:$PATH
[ ! -x /usr/bin/python3 ] || ln -s /usr/bin/python3 "$out/bin/python3"

summary=()
failures=()
failed=0
skipped=0
declare -A background=()
# If set, no step runs beyond this value of SECONDS.
deadline=

# Sets `supervisor` to the command that runs a step. A limit is written as 90s or 10m.
prepare_supervisor() { # limit, name
  local seconds=${1%[sm]}
  [[ $1 != *m ]] || seconds=$((seconds * 60))
  if [ -n "$deadline" ] && ((SECONDS + seconds > deadline)); then
    seconds=$((deadline > SECONDS ? deadline - SECONDS : 0))
  fi
  supervisor=(python3 "$(dirname "${BASH_SOURCE[0]}")/supervise.py" --name "$2" --seconds "$seconds" --log "$out/$2.log" --)
}

record() { # name, exit code, note
  if [ "$2" = 0 ]; then
    summary+=("ok       $1 ($3)")
  else
    summary+=("FAILED   $1 ($3)")
    failures+=("$1")
    failed=$((failed + 1))
  fi
  return "$2"
}

# Runs a step whose failure the caller handles. It does not appear in the summary.
attempt() { # limit, name, command...
  prepare_supervisor "$1" "$2"
  "${supervisor[@]}" "${@:3}"
}

step() { # limit, name, command...
  local began=$SECONDS
  attempt "$@"
  record "$2" $? "$((SECONDS - began)) s"
}

# Starts a step in the background. `collect` waits for it.
start() { # limit, name, command...
  prepare_supervisor "$1" "$2"
  printf '\n== %s: started in the background\n' "$2"
  "${supervisor[@]}" "${@:3}" >"$out/$2.output" 2>&1 &
  background[$2]=$!
}

collect() { # name
  local pid=${background[$1]}
  tail --lines=+1 --follow --sleep-interval=0.2 --pid="$pid" "$out/$1.output"
  wait "$pid"
  record "$1" $? "in the background"
}

# Each supervisor ends its step when this shell exits.
trap 'exit 130' INT

skip() { # name of what is missing, reason
  printf '\n== %s: SKIPPED, %s\n' "$1" "$2"
  if [[ $may_skip == *" $1 "* ]]; then
    summary+=("skipped  $1: $2")
    skipped=$((skipped + 1))
  else
    summary+=("FAILED   $1 was skipped, and SPLITBRAIN_MAY_SKIP does not name it: $2")
    failed=$((failed + 1))
  fi
}

print_summary() {
  local name
  printf '\n== summary\n'
  printf '%s\n' "${summary[@]}"
  printf '%d failed, %d skipped, in %d s\n' "$failed" "$skipped" "$SECONDS"

  # Repeat the failures, for readers who see only the end of the log. A run's report has the reason at its
  # beginning, and cargo's output at its end.
  for name in "${failures[@]}"; do
    printf '\n== why %s failed: the first and the last lines of its output\n' "$name"
    head -n 12 "$out/$name.log"
    printf '...\n'
    grep -m 3 -A 20 'panicked at' "$out/$name.log" | cut -c 1-200
    tail -n 12 "$out/$name.log"
  done
}
