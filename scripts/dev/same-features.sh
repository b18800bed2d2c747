#!/usr/bin/env bash
# Fails if `cargo run` or `cargo test -p CRATE` needs a file that `cargo test --workspace` doesn't compile.
set -eu -o pipefail
cd "$(dirname "$0")/../.."

artifacts() { # arguments of cargo...
  cargo "$@" --locked --quiet --message-format json-render-diagnostics | grep -o 'deps/[^"]*' | sort -u
}

check() { # arguments of cargo...
  local needed
  needed=$(artifacts "$@")
  grep -vxFf <(echo "$shared") <<<"$needed" || return 0

  echo "error: 'cargo $*' compiles its own copy of these crates"
  echo "help: compare \"cargo tree --format '{p} {f}'\" for both commands, and add what differs to harness/same-features"
  exit 1
}

shared=$(artifacts test --workspace --no-run)
members=$(cargo tree --workspace --depth 0 --edges normal --format '{p}' | cut -d ' ' -f 1)
for member in $members; do
  [ "$member" = splitbrain-same-features ] || check test --package "$member" --no-run
done
check build
echo "every command shares the workspace's artifacts"
