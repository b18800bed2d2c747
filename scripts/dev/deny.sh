#!/usr/bin/env bash
# Checks the licenses and the sources of all dependencies of the program and its drivers. It needs cargo-deny.
set -eu
cd "$(dirname "$0")/../.."

for manifest in Cargo.toml workloads/drivers/Cargo.toml; do
  cargo-deny --locked --workspace --all-features --manifest-path "$manifest" \
    check --config .cargo/deny.toml --hide-inclusion-graph licenses sources
done
