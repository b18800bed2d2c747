# Runs `.ci/run` on every pull request and on main, and `.ci/run --all` every night.
name: checks
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: checks-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The stores come from Debian 12. Namespaces, FUSE, ptrace and the tests of Compose need the privileges.
    container:
      image: rust:1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: { go-version: stable, cache: false }
      - uses: mamba-org/setup-micromamba@v2
        with: { init-shell: none }
      - id: rust
        run: echo "version=$(rustc -V | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      # What .ci/dependencies.sh keeps.
      - uses: actions/cache@v4
        with:
          path: ~/.cache/splitbrain-ci
          key: dependencies-${{ hashFiles('**/Cargo.lock', '**/Cargo.toml') }}-${{ steps.rust.outputs.version }}
      - run: rustup component add clippy rustfmt
      - run: apt-get update -qq && apt-get install -y -qq cmake fuse3
      - if: github.event_name == 'pull_request' || github.event_name == 'push'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --all
        env:
          # Our test cluster needs cgroup v1, and these runners have v2.
          SPLITBRAIN_MAY_SKIP: kubernetes

  oldest-rust:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: scripts/dev/oldest-rust.sh

  # A new advisory has nothing to do with a pull request, so it doesn't block one.
  advisories:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny
      - run: scripts/dev/deny.sh advisories
