# shellcheck shell=bash
# Runs the steps of a CI job, and keeps their results for its summary. Sourced by .ci/run.

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
chmod 755 "$out" # Servers and unprivileged users read and write here as their own users.
# Every process of this job inherits it, so that the job can tell its own from those of other users.
export SPLITBRAIN_CI_JOB=$out
# While this is set, a test fails if the machine lacks something that isn't listed (harness/tests/machine.rs).
export SPLITBRAIN_MAY_SKIP=${SPLITBRAIN_MAY_SKIP:-}
may_skip=" $SPLITBRAIN_MAY_SKIP "

summary=()
failures=()
failed=0
skipped=0
declare -A background=()

step() { # name, command...
  local name=$1 began=$SECONDS
  shift
  printf '\n== %s: %s\n' "$name" "$*"
  if "$@" 2>&1 | tee "$out/$name.log"; then
    summary+=("ok       $name ($((SECONDS - began)) s)")
  else
    summary+=("FAILED   $name (exit $?, $((SECONDS - began)) s)")
    failures+=("$name")
    failed=$((failed + 1))
  fi
}

# Starts a step in the background, in a session of its own. `collect` waits for it.
start() { # name, command...
  setsid "${@:2}" >"$out/$1.output" 2>&1 &
  background[$1]=$!
}

collect() { # name
  wait "${background[$1]}"
  local code=$?
  unset "background[$1]"
  # shellcheck disable=SC2016 # The inner shell expands this.
  step "$1" sh -c 'cat "$1"; exit "$2"' - "$out/$1.output" "$code"
}

# A signal from the terminal does not reach another session.
stop_background() {
  local pid
  for pid in "${background[@]}"; do kill -- "-$pid"; done
}
trap 'stop_background; exit 130' INT TERM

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

# Runs suites of real stores as one step.
suites_step() { # name, suites at a time, suites...
  [ $# -gt 2 ] || return 0
  step "$1" env JOBS="$2" scripts/dev/try-stores.sh "$out/stores" "${@:3}"
  mapfile -t -O "${#summary[@]}" summary < <(grep -E '^(ok|FAILED) +suite ' "$out/$1.log")
}

# Succeeds if a program is on PATH, or could be put there from conda-forge.
provide() { # program, package
  command -v "$1" >/dev/null && return
  micromamba create -q -y -p "$out/$2" --override-channels -c conda-forge "$2" &&
    ln -s "$(find "$out/$2" -name "$1" -executable -not -type d -print -quit)" "$out/bin/$1"
}

minutes() {
  echo "$(((SECONDS + 59) / 60)) minutes"
}

check_nothing_is_left() {
  local left
  export -n SPLITBRAIN_CI_JOB
  left=$(grep -lsxzF "SPLITBRAIN_CI_JOB=$out" /proc/[0-9]*/environ | cut -d / -f 3 | xargs -r ps -o pid=,args= -p)
  if [ -z "$left" ]; then
    summary+=("ok       nothing left behind")
  else
    summary+=("FAILED   nothing left behind; these processes are alive:" "$left")
    failed=$((failed + 1))
  fi
}

print_summary() {
  local name
  printf '\n== summary\n'
  printf '%s\n' "${summary[@]}"
  printf '%d failed, %d skipped, in %s\n' "$failed" "$skipped" "$(minutes)"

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
