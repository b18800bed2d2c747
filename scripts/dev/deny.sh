#!/usr/bin/env bash
# Checks the licenses and the sources of all dependencies of the program and its drivers. It needs cargo-deny.
#
# `deny.sh advisories` instead looks for known vulnerabilities, and downloads the RustSec database for that.
set -eu
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || set -- licenses sources

for manifest in Cargo.toml workloads/drivers/Cargo.toml; do
  cargo-deny --locked --workspace --all-features --manifest-path "$manifest" \
    check --config .cargo/deny.toml --hide-inclusion-graph "$@"
done
