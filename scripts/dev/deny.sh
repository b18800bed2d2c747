#!/usr/bin/env bash
# Checks the licenses and the sources of all dependencies of the program and its drivers. It needs cargo-deny.
#
# `deny.sh advisories` instead looks for known vulnerabilities in every workspace, including those that we don't
# ship. It downloads the RustSec database, unless you add --disable-fetch.
set -eu
cd "$(dirname "$0")/../.."

if [ $# = 0 ]; then
  set -- licenses sources
  lock_files="Cargo.lock workloads/drivers/Cargo.lock"
else
  lock_files=$(git ls-files '*Cargo.lock')
fi

for lock_file in $lock_files; do
  cargo-deny --locked --workspace --all-features --manifest-path "${lock_file%.lock}.toml" \
    check --config .cargo/deny.toml --hide-inclusion-graph "$@"
done
