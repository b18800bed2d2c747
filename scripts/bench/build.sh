#!/usr/bin/env bash
# Measures building and testing in fresh clones of some commits, one after the other. Use an idle machine.
#
# Usage: [STEPS="run test edit install"] scripts/bench/build.sh [COMMIT...]      by default b5ff87fc and HEAD
#
# The last column compares each time with the first commit's. `test` and `edit` need `run` before them.
set -eu
cd "$(dirname "$0")/../.."
root=$PWD
[ $# -gt 0 ] || set -- b5ff87fc HEAD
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

# Changes the first sentence that a file formats.
edit() {
  sed -i '0,/format!("/s//&edited /' "$1"
  if git diff --quiet -- "$1"; then echo "$1 formats no sentence" && exit 1; fi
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
        edit harness/src/cli/run/mod.rs
        timed 'rebuild after editing the CLI' cargo build --locked
        edit reports/src/text/screens/run.rs
        timed 'rebuild after editing a report' cargo build --locked
        ;;
      *) echo "unknown step $step" && exit 2 ;;
    esac
  done

  cd "$root"
  rm -rf "$scratch/clone"
done
exit "$failed"
