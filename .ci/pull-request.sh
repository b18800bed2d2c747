# shellcheck shell=bash disable=SC2154 # .ci/run and .ci/steps.sh set the variables.
# The steps of plain `.ci/run`, which sources this file.

check_python() {
  local files sources
  mapfile -t files < <(git ls-files --cached --others --exclude-standard '*.py' | grep -vxFf .ci/unchecked-python.txt)
  mapfile -t sources < <(printf '%s\n' "${files[@]}" | grep -vE '(^|/)(tests/|test_[^/]*$)')

  install_python --requirement .ci/requirements.txt
  step 1m "lints of the Python files" "$out/python/bin/ruff" check --no-cache --config .ci/ruff.toml "${files[@]}"
  step 1m "format of the Python files" "$out/python/bin/ruff" format --no-cache --config .ci/ruff.toml --check "${files[@]}"
  step 3m "types of the Python files" "$out/python/bin/mypy" --strict --cache-dir "$out/mypy" "${sources[@]}"
}

check_sources() {
  local scripts
  step 3m "format" cargo fmt --all -- --check
  check_python

  mapfile -t scripts < <(find . -name target -prune -o -name runs -prune -o -name '*.sh' -print)
  if command -v shellcheck >/dev/null; then
    step 3m "lints of the shell scripts" shellcheck --external-sources .ci/run "${scripts[@]}"
  else
    skip shellcheck "it could not be installed"
  fi

  if provide actionlint actionlint; then
    step 1m "lints of the workflows" actionlint .github/workflows/*.yml
  else
    skip actionlint "it could not be installed"
  fi

  if provide cargo-deny cargo-deny; then
    step 10m "licenses and sources" scripts/dev/deny.sh
  else
    skip cargo-deny "it could not be installed"
  fi

  # A new dependency without a license file would otherwise only fail the next release.
  step 5m "license notices" sh -c "scripts/notices.py $(rustc --print host-tuple) >/dev/null"
}

# Prints the directory in which `splitbrain install` has compiled the drivers' dependencies.
drivers_cache() {
  local data=${XDG_DATA_HOME:-$HOME/.local/share}
  [ "$(id -u)" != 0 ] || data=${XDG_DATA_HOME:-/usr/local/share}
  echo "$data/splitbrain/cache/drivers/target"
}

# The release suite must also pass for an unprivileged user.
run_release_gates() {
  local name="release suite, unprivileged"
  if [ "$(id -u)" != 0 ]; then
    summary+=("ok       $name: the release suite below ran as uid $(id -u)")
  elif command -v setpriv >/dev/null; then
    install -d -o 65534 -g 65534 "$out/nobody"
    install -m 755 "$SPLITBRAIN" "$out/nobody/splitbrain"
    step 5m "$name" env --chdir="$out/nobody" setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=-all \
      ./splitbrain run --quiet
  else
    skip setpriv "it is not installed, so the release suite did not run unprivileged"
  fi

  # This test runs the release suite, and compares its output with the README.
  filtered_tests 10m "release suite" cargo test --workspace --locked --test harness -- --ignored --nocapture the_release_gate
}

# Runs a command at the lowest priority once the step with this name has printed its first line. Until then,
# `cargo test` needs the lock on the target directory.
beside_step() { # name, command...
  until [ -s "$SPLITBRAIN_CI_JOB/$1.log" ]; do sleep 1; done
  # With autogroups (sched(7)), a nice value counts only within a session, and the nodes have their own.
  [ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup
  nice -n 19 "${@:2}"
}
export -f beside_step

check_pull_request() {
  # The tests compile while the tools download.
  restore_dependencies
  start 25m "compilation" cargo test --workspace --locked --no-run --lib
  install_packages ip=iproute2 nft=nftables shellcheck=shellcheck
  unpack_engine
  check_sources
  collect "compilation"
  step 10m "program" cargo build --locked
  summary+=("         compiled after $SECONDS s")

  step 15m "installation" "$SPLITBRAIN" install etcd redis postgres
  # etcd's suite speaks HTTP, but the check of connection strings needs its driver.
  step 10m "installation of etcd's driver" "$SPLITBRAIN" install --driver-only etcd
  link_etcd
  run_release_gates
  filtered_tests 10m "standard suite, correct store" cargo test --workspace --locked --test harness -- \
    --ignored readme::the_described_store_passes
  step 10m "standard suite, flawed store" scripts/bench/seeded-bugs.sh --check acknowledge-before-replication

  # Tests and stores often wait, so the lints run beside them.
  start 45m "lints" beside_step tests cargo clippy --workspace --all-targets --locked -- -D warnings
  step 20m "tests" cargo test --workspace --locked --no-fail-fast
  step 10m "shared artifacts" scripts/dev/same-features.sh
  filtered_tests 5m "lease in etcd" cargo test --workspace --locked --test cluster -- --ignored
  step 5m "short runs of real stores" scripts/dev/try-stores.sh "$out/stores" \
    "etcd --only leader-cut-off" "redis --only canary-backup" "postgres --only standby-cut-off" \
    "workloads/examples/etcd-grpc/suite.yaml --only leader-killed" \
    "workloads/examples/redis-resp/suite.yaml --only power-cut"
  step 10m "tests of the drivers" cargo test --locked --manifest-path workloads/drivers/Cargo.toml \
    --target-dir "$(drivers_cache)" --features etcd,postgres,redis
  step 5m "connection strings" scripts/dev/compare-clients.py "$SPLITBRAIN" postgres redis etcd
  collect "lints"

  # A failed step may have left some of them uncompiled.
  [ "$failed" != 0 ] || attempt 5m "saving the dependencies" .ci/dependencies.sh save
  summary+=("not run  the parts of the nightly job (.ci/run --list)")
}
