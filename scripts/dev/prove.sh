#!/usr/bin/env bash
# Runs the long checks in batches of at most ten minutes. Finished batches are recorded in a file, which the
# docs quote, and are not run again.
# shellcheck disable=SC2317 # The commands of the batches call the functions.
#
# Usage: scripts/dev/prove.sh [--file FILE] [--list] [BATCH...]
#   BATCH is a name or a pattern such as 'simulation-*'; the default is all unfinished batches.
#   The file is docs/internals/proofs.tsv by default: date, commit, batch, result, seconds, figure.
# Exit 0 if all requested batches passed, 1 otherwise. Their output is in target/proofs/.
set -eu
cd "$(dirname "$0")/../.."
file=docs/internals/proofs.tsv list=
while [ $# -gt 0 ]; do
  case $1 in
    --file) file=$2; shift 2 ;;
    --list) list=1; shift ;;
    *) break ;;
  esac
done

# Prints one line per batch: name and command. The command's last line of output is recorded as its figure.
batches() {
  # Ten thousand simulated schedules per batch, checked against the invariants of the Raft paper.
  for part in $(seq 1 10); do
    printf 'simulation-raft-%02d\tsimulate raft %d %d\n' "$part" $((part * 10000)) 10000
  done
  for switches in snapshot-entries=7 election=bully election=ring election=seniority \
    election=most-recent reads=lease replication=sync; do
    printf 'simulation-%s\tsimulate raft,%s 0 5000\n' "$switches" "$switches"
  done
  # The same with membership changes, lost disks and failing syncs.
  for part in $(seq 1 4); do
    printf 'simulation-members-wipes-%02d\tsimulate raft %d 5000 members wipes\n' "$part" $((part * 5000))
  done
  printf 'simulation-members-failing-syncs\tsimulate raft,snapshot-entries=20 0 5000 members failing-syncs\n'
  # Model checking of small clusters. The arguments are nodes, disk speed, and a limit for each kind of
  # event.
  for cluster in '2 slow suspicions=3 heartbeats=1 writes=1 crashes=1' \
    '2 slow suspicions=2 writes=2 crashes=2 losses=1' \
    '3 prompt suspicions=2 writes=1' '3 prompt suspicions=2 crashes=1' \
    '3 prompt suspicions=2 heartbeats=1' '3 prompt suspicions=2 losses=1' \
    '3 prompt suspicions=2 overtakes=1' '3 slow suspicions=2' \
    '3 prompt suspicions=2 removals=1' '2 slow suspicions=2 removals=1 crashes=1' \
    '1 slow suspicions=2 heartbeats=2 adds=1 crashes=1' '1 prompt suspicions=3 heartbeats=4 adds=2' \
    '2 prompt suspicions=2 heartbeats=2 adds=1 crashes=1' '2 prompt suspicions=3 heartbeats=2 adds=1'; do
    printf 'model-%s\tmodel %s\n' "${cluster// /-}" "$cluster"
  done
  # Every seeded bug of the core and of the log.
  printf 'bugs-core\tnode_tests bug\n'
  # The checkers against brute force: ten million small histories per model, at least a third of them
  # invalid, in batches of a million.
  for part in $(seq 1 10); do
    for model in register set repeats residue list transactions idempotent-retry counter queue unique-ids bank \
      sessions old-reads key-value multi-register mutex sums fifo-queue unordered-queue \
      set-with-remove lock; do
      printf 'fuzz-%s-%02d\tfuzz %s %d 1000000\n' "$model" "$part" "$model" "$part"
    done
  done
  # An hour of damaged files for the readers; three million take 45 s on one core.
  for part in $(seq 1 80); do
    printf 'fuzz-parsers-%02d\tfuzz parsers %d 3000000\n' "$part" "$part"
  done
  # Three gigabytes of events without a client, through every reader that accepts them.
  printf 'garbage\tgarbage\n'
  # The raft profile under two hundred different plans of random faults.
  for part in $(seq 0 4); do printf 'random-faults-%d\tby_chance %d 40\n' "$part" $((7000 + part)); done
  # The harness is killed in every phase, sixty times a batch; batches may run side by side.
  for part in $(seq 0 19); do
    printf 'killed-%02d\tscripts/dev/prove-clean.sh 60 %d\n' "$part" $((part * 60))
  done
  # The whole release gate with fifty seeds.
  for part in $(seq 0 9); do printf 'gate-%02d\tscripts/dev/soak.sh 5 %d\n' "$part" $((1 + part * 5)); done
}

simulate() { # SETTINGS FIRST COUNT [members] [wipes] [failing-syncs]
  SPLITBRAIN_SETTINGS=$1 SPLITBRAIN_SEEDS=$2..$(($2 + $3)) SPLITBRAIN_SHAPE="${*:4}" cargo test --release -q \
    -p splitbrain-node --lib single_leader::tests::simulation::a_soak_of_given_seeds -- --ignored --nocapture --exact |
    grep -a 'schedules'
}
model() { # NODES prompt|slow KIND=COUNT...
  SPLITBRAIN_MODEL="$*" cargo test --release -q -p splitbrain-node --lib \
    single_leader::tests::model_check::checks::a_check_of_a_given_cluster -- --ignored --nocapture --exact |
    grep -a 'states of the cluster'
}
fuzz() { # MODEL SEED COUNT
  local tests record=target/proofs/fuzz-$1-$2.txt
  if [ "$1" = parsers ]; then tests=$(tests_of splitbrain-workloads); else tests=$(tests_of consistency-checker); fi
  : >"$record"
  SPLITBRAIN_FUZZ="$1 $2 $3" SPLITBRAIN_FUZZ_RECORD=$record "$tests" --ignored --nocapture \
    fuzz::a_batch_of_random >&2
  awk '$1 == "parsers" { printf "%d damaged files, seed %d, %d refused, each with a line, no panic\n", $3, $2, $4; next }
    { printf "%d histories of %s, seed %d, %d impossible, no disagreement\n", $3, $1, $2, $4 }' "$record"
}
garbage() {
  "$(tests_of splitbrain-workloads)" --ignored --exact --nocapture \
    import::tests::garbage::gigabytes_without_client_events_are_read_in_little_memory 2>&1 | grep -a 'were read'
}
tests_of() { # PACKAGE. Prints the binary of its unit tests.
  cargo test --release -q -p "$1" --lib --no-run --message-format json |
    sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1
}
node_tests() { cargo test -q -p splitbrain-node --lib "$1" | grep -a 'test result'; }
by_chance() { # SEED TIMES
  cargo build --release -q
  ./target/release/splitbrain run --only random-faults --seed "$1" --repeat "$2" --quiet \
    --out target/proofs/random-faults-"$1" | grep -a '^PASS'
}

mkdir -p target/proofs "$(dirname "$file")"
[ -n "$list" ] || [ -f "$file" ] || printf 'date\tcommit\tbatch\tresult\tseconds\tfigure\n' >"$file"
failed=0
while IFS=$'\t' read -r name command; do
  wanted=${1:+0}
  for pattern in "$@"; do
    # shellcheck disable=SC2254
    case $name in $pattern) wanted=1 ;; esac
  done
  [ "${wanted:-1}" = 1 ] || continue
  proven=$(cut -f 3,4 "$file" 2>/dev/null | grep -Fx "$name"$'\t'"proven" || true)
  if [ -n "$list" ]; then
    printf '%-40s %s\n' "$name" "${proven:+proven}"
    continue
  fi
  [ -z "$proven" ] || continue
  began=$SECONDS log=target/proofs/$name.log result=proven
  export -f simulate model node_tests by_chance fuzz garbage tests_of
  timeout 600 bash -c "set -euo pipefail; $command" >"$log" 2>&1 </dev/null || result=failed
  [ "$result" = proven ] || failed=1
  figure=$(tail -n 1 "$log" | tr '\t' ' ' | sed 's/^ *//')
  printf '%s\t%s\t%s\t%s\t%d\t%s\n' "$(date -u +%F)" "$(git rev-parse --short HEAD)" "$name" \
    "$result" $((SECONDS - began)) "$figure" | tee -a "$file"
done < <(batches)
exit "$failed"
