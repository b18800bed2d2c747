#!/usr/bin/env bash
# Kills the harness with SIGKILL in every phase of a run, and checks one second later that none of its
# processes is left. A third of the rounds run two clusters in parallel, and a third give the nodes their
# own network namespaces and file systems.
#
# Usage: scripts/dev/prove-clean.sh [TIMES] [FROM]      (60 rounds, numbered from 0)
#
# A round counts only if the harness was still running. Phases are read from the run's events. Two of them
# last less than a millisecond, so there the harness is stepped with SIGSTOP and SIGCONT until the event
# appears. The last line of output counts the kills by phase. Exit 1, naming the process, if one is left.
# SPLITBRAIN=FILE uses that binary instead of building one.
set -eu
cd "$(dirname "$0")/../.."
times=${1:-60} from=${2:-0}
left_in=$PWD/scripts/dev/left-in.sh
if [ -z "${SPLITBRAIN:-}" ]; then cargo build --release --quiet; fi
splitbrain=$(realpath "${SPLITBRAIN:-target/release/splitbrain}")
folder=$(realpath "$(mktemp -d)")
harness=
trap '[ -z "$harness" ] || kill -9 "$harness" 2>/dev/null || true; rm -rf "$folder"' EXIT
mkdir "$folder/work"
work=$folder/work
cat >"$work/busy.yaml" <<'SUITE'
suite: busy
target: store
runs:
  - name: busy
    workload: set
    duration: 3s
    faults:
      - kill: { node: follower, every: 700ms, for: 300ms }
      - partition: { isolate: leader, at: 1300ms, for: 1500ms }
      # Still active when the load ends, so that the heal phase has work to do.
      - kill: { node: n1, at: 2500ms, for: 3s }
SUITE
# The same suite with a network namespace and the FUSE layer for each node, as real stores use them.
{ sed -e '/^disk:/d' -e 's/^name: .*/name: apart/' workloads/stores/builtin/target.yaml; echo 'links: namespaces'; } >"$work/store.yaml"
sed -e 's/^target: .*/target: store.yaml/' "$work/busy.yaml" >"$work/apart.yaml"
echo '      - disk-slow: { node: n2, by: 5ms, at: 500ms, for: 3s }' >>"$work/apart.yaml"
# The suite for two clusters in parallel.
(cd "$work" && "$splitbrain" run busy.yaml --quiet --out recorded >/dev/null 2>&1) || true

# The phases, and the latest time of the kill within each (ms).
phases=(spawn start load load heal quiesce final-reads stopped load ready close-clients)
reach=(40 500 2900 2900 40 300 25 60 2900 1 1)

# Prints the last phase in the run's events.
# shellcheck disable=SC2086
reached() { sed -n 's/.*"event":{"phase":"\([a-z-]*\)"}}.*/\1/p' $events 2>/dev/null | tail -n 1; }

# Leaves the harness stopped in the given phase. From the previous phase on, it runs in steps of about 50
# microseconds, so that no longer phase is missed.
stop_at() {
  perl -e '
    my ($pid, $before, $phase, $file) = @ARGV;
    my ($events, $seen, $until) = (undef, "", time + 60);
    my $reached = sub { index($seen, "\"phase\":\"$_[0]\"") >= 0 };
    until (open $events, "<", (glob $file)[0] // "") { exit 1 if time > $until; select undef, undef, undef, 0.001; }
    while (time < $until) {
      my $sliced = $reached->($before);
      # Read the events only after it has stopped, so that none is written after the check.
      kill "STOP", $pid if $sliced;
      select undef, undef, undef, $sliced ? 0.0001 : 0.0005;
      if (sysread $events, my $more, 65536) { $seen = substr($seen . $more, -70000); }
      exit 0 if $sliced && $reached->($phase);
      exit kill("CONT", $pid) if $reached->("stopped");
      # A busy loop, because a sleep could last much longer.
      if ($sliced) { kill "CONT", $pid; for (1 .. 1500) { } }
    }
    exit 1' "$harness" "$1" "$2" "$events"
}

declare -A count
done_=0 round=$from tries=0
while [ "$done_" -lt "$times" ]; do
  phase=${phases[round % ${#phases[@]}]}
  # Spread the kills evenly over the phase, with a period that no other cycle in this script shares.
  offset=$((round * 617 % reach[round % ${#phases[@]}]))
  if [ $((round % 3)) = 2 ]; then
    (cd "$work" && exec "$splitbrain" replay recorded/latest -n 2 -j 2 --quiet --out runs) >/dev/null 2>&1 &
    run=busy-1
  else
    suite=$([ $((round % 3)) = 0 ] && echo busy || echo apart)
    (cd "$work" && exec "$splitbrain" run "$suite.yaml" --quiet --out runs) >/dev/null 2>&1 &
    run=busy
  fi
  # A glob, because the run directory is named after its start time.
  # shellcheck disable=SC2125
  events=$work/runs/2*/$run/events.jsonl
  harness=$!
  if [ "$phase" = ready ]; then
    stop_at start ready || true
  elif [ "$phase" = close-clients ]; then
    stop_at load close-clients || true
  elif [ "$phase" != spawn ]; then
    # shellcheck disable=SC2086
    until grep -qs "\"phase\":\"$phase\"" $events || ! kill -0 "$harness" 2>/dev/null; do
      sleep 0.003
    done
  fi
  sleep "$(printf '%d.%03d' $((offset / 1000)) $((offset % 1000)))"
  before=$("$left_in" "$folder" | wc -l)
  kill -9 "$harness" 2>/dev/null || true
  code=0
  wait "$harness" 2>/dev/null || code=$?
  harness=
  sleep 1
  # This script never enters the directory, so every process in it belongs to a run.
  after=$("$left_in" "$folder")
  if [ -n "$after" ]; then
    printf 'round %4d  killed in %s, %d ms after %s: left behind\n' "$round" "$(reached)" "$offset" "$phase"
    ps -o pid,ppid,stat,args -p "$(printf '%s' "$after" | paste -sd,)" || true
    exit 1
  fi
  was=
  if [ "$code" = 137 ]; then
    was=$(reached)
    count[${was:-spawn}]=$((${count[${was:-spawn}]:-0} + 1))
    done_=$((done_ + 1))
    printf 'round %4d  killed in %-12s  %2d processes before, none after\n' "$round" "${was:-spawn}" "$before"
  fi
  rm -rf "$work/runs"
  # A very short phase may end before the harness stops. Retry a limited number of times.
  case $phase in
    ready | close-clients)
      if [ "${was:-}" != "$phase" ] && [ "$tries" -lt 20 ]; then tries=$((tries + 1)); continue; fi ;;
  esac
  round=$((round + 1)) tries=0
done
printf '%d kills, nothing left:' "$times"
for phase in spawn start ready load close-clients heal quiesce final-reads stopped; do
  printf ' %s %d' "$phase" "${count[$phase]:-0}"
done
printf '\n'
