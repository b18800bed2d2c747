# Runs `.ci/run` on every pull request and on main, and each of its further parts every night.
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
  # The empty name stands for plain `.ci/run`.
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          NIGHTLY: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        shell: bash
        # Our Kubernetes cluster needs cgroup v1, and these runners have v2.
        run: |
          names=$({ echo; if [ "$NIGHTLY" = true ]; then .ci/run --list | grep -v ^kubernetes-; fi; } | jq -cRn '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  checks:
    name: ${{ matrix.part || 'checks' }}
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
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
      # The checkout belongs to another user, so Git would not list its files.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${PART:+"$PART"}
        env:
          PART: ${{ matrix.part }}

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: scripts/dev/oldest-rust.sh

  # A new advisory has nothing to do with a pull request, so it doesn't block one.
  advisories:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny
      - run: scripts/dev/deny.sh advisories
