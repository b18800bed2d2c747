#!/bin/sh
# Checks that the program compiles with the `rust-version` in Cargo.toml. It needs rustup.
set -eu
cd "$(dirname "$0")/../.."

version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
rustup toolchain install --profile minimal "$version"
cargo "+$version" check --workspace --locked --target-dir target/oldest-rust
