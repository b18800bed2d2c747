#!/usr/bin/env bash
# Counts the lines of Rust in each crate, and in each directory of the harness.
#
# Only lines under src/ count, without blank lines, comments, `mod tests` and test files.
#
# Usage: scripts/dev/count-lines.sh [REVISION]     default: the working tree
set -eu
cd "$(dirname "$0")/../.."
if [ -n "${1:-}" ]; then
  copy=$(mktemp -d)
  trap 'rm -rf "$copy"' EXIT
  git archive "$1" | tar -x -C "$copy"
  cd "$copy"
fi

count() { # folder or file
  find "$1" -name '*.rs' | grep -vE '/(samples|scenarios|simulation|model_check|differential|snapshots)/|tests?(_[a-z]+)?\.rs$|/tests/|/testing/|golden|long_tests' |
    xargs -r awk 'FNR == 1 { test = 0 } /^#\[cfg\(test\)\]/ { pending = FNR } /^mod [a-z_]+ \{/ && pending == FNR - 1 { test = 1 }
      !test && !/^[ \t]*($|\/\/)/ { lines++ } END { print lines + 0 }'
}

for crate in workloads reports harness node; do
  printf '%-24s %6d\n' "$crate" "$(count "$crate/src")"
done
for directory in harness/src/*; do
  printf '  %-22s %6d\n' "${directory#harness/src/}" "$(count "$directory")"
done
