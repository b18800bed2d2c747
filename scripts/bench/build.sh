#!/usr/bin/env bash
# Measures building and testing in fresh clones of some commits, one after the other. Use an idle machine.
#
# Usage: [STEPS="run test edit install"] scripts/bench/build.sh [COMMIT...]      by default HEAD
#
# The last column compares each time with the first commit's. `test` needs `run` before it.
set -eu
cd "$(dirname "$0")/../.."
root=$PWD
[ $# -gt 0 ] || set -- HEAD
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
declare -A baseline
failed=0

timed() { # what, command...
  local began=$SECONDS seconds
  "${@:2}" >"$scratch/log" 2>&1 || { failed=1; echo "$1 failed:"; tail -n 20 "$scratch/log"; }
  seconds=$((SECONDS - began))
  : "${baseline[$1]:=$((seconds > 0 ? seconds : 1))}"
  printf '%-10s %-34s %5d s  %3d %%\n' "$commit" "$1" "$seconds" $((100 * seconds / ${baseline[$1]}))
}

# Times a command after an edit, three times. The edit lengthens the first line that matches the pattern.
after_edit() { # what, file, pattern, command...
  "${@:4}" >"$scratch/log" 2>&1 || true
  grep -q "$3" "$2" || { echo "$2 has no line with $3" && exit 1; }
  for _ in 1 2 3; do
    sed -i "0,/$3/s//&edited /" "$2"
    timed "$1" "${@:4}"
  done
}

for commit in "$@"; do
  git clone --quiet "$root" "$scratch/clone"
  cd "$scratch/clone"
  git checkout --quiet "$(git -C "$root" rev-parse "$commit")"
  cargo fetch --locked --quiet

  for step in ${STEPS:-run test edit install}; do
    case $step in
      run) timed 'cargo run -- run' cargo run --locked -- run ;;
      test) timed 'cargo test --workspace' cargo test --locked --workspace --no-fail-fast ;;
      install) timed 'cargo install --path .' cargo install --locked --path . --force --root "$scratch" ;;
      edit)
        after_edit 'the judge, then its tests' reports/judge/src/recheck.rs 'expect("' cargo test -p splitbrain-judge
        after_edit 'the runner, then a cluster test' harness/runner/src/run/phases/mod.rs 'expect("' \
          cargo test --test harness the_commands_can_be_killed_paused_and_cut_off
        after_edit 'a target, then validate' workloads/stores/builtin/target.yaml '^# ' cargo run -- validate release
        ;;
      *) echo "unknown step $step" && exit 2 ;;
    esac
  done

  cd "$root"
  rm -rf "$scratch/clone"
done
exit "$failed"
