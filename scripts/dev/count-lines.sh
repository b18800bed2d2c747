#!/usr/bin/env bash
# How much code there is: lines of Rust in each crate, and in each folder of the harness.
#
# Counted are lines under src/ that are neither blank nor comments. Test modules (`mod tests {` at the
# end of a file, and files that are tests as a whole) are left out.
#
# Usage: scripts/count-lines.sh [REVISION]     default: the files as they are
set -eu
cd "$(dirname "$0")/.."
if [ -n "${1:-}" ]; then
  copy=$(mktemp -d)
  trap 'rm -rf "$copy"' EXIT
  git archive "$1" | tar -x -C "$copy"
  cd "$copy"
fi

count() { # folder or file
  find "$1" -name '*.rs' | grep -vE '/(samples|scenarios|simulation|model_check|differential|snapshots)/|tests?(_[a-z]+)?\.rs$|/tests/|golden|long_tests' |
    xargs -r awk 'FNR == 1 { test = 0 } /^#\[cfg\(test\)\]/ { pending = FNR } /^mod [a-z_]+ \{/ && pending == FNR - 1 { test = 1 }
      !test && !/^[ \t]*($|\/\/)/ { lines++ } END { print lines + 0 }'
}

for crate in workloads reports harness node; do
  printf '%-24s %6d\n' "$crate" "$(count "$crate/src")"
done
for room in harness/src/*; do
  printf '  %-22s %6d\n' "${room#harness/src/}" "$(count "$room")"
done
