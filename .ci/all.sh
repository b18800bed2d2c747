# shellcheck shell=bash disable=SC2154 # .ci/run and .ci/steps.sh set the variables.
# The further steps of `.ci/run --all`, which sources this file.

suites=("multi-leader --only all-to-all" "leaderless --only abd-is-linearizable" "shards --only bank-across-shards")
alone=()
conformance=()

# Each line of a store's ci.txt is `NAME: ARGUMENTS`, for `splitbrain install NAME` and `splitbrain run
# ARGUMENTS`. A line that ends in `# alone` is for a store that needs all processors, and would starve the
# suites beside it. Arguments that begin with `driver conform` are a whole command.
#
# A standard suite takes minutes, so each night runs a seventh of the lines with `--standard`.
mapfile -t selection < <(
  cat workloads/stores/*/ci.txt | awk -v day="$(date -u +%w)" '!/--standard/ || turn++ % 7 == day'
)

# Installs the stores, and sorts the lines of those that can run here into the three lists.
select_suites() {
  local stores store line suite
  local -A absent=()
  mapfile -t stores < <(printf '%s\n' "${selection[@]%%:*}" | sort -u)

  printf '\n== installing %s\n' "${stores[*]}"
  if ! "$SPLITBRAIN" install "${stores[@]}"; then
    for store in "${stores[@]}"; do "$SPLITBRAIN" install "$store" || absent[$store]=1; done
  fi

  for line in "${selection[@]}"; do
    store=${line%%:*} suite=${line#*: }
    suite=${suite% # alone}
    if [ -n "${absent[$store]:-}" ]; then
      skip "$store" "it could not be installed for the suite $suite"
    elif [[ $suite == 'driver conform '* ]]; then
      conformance+=("$suite")
    # Power cuts need FUSE, which some containers forbid.
    elif "$SPLITBRAIN" validate "${suite%% *}" | grep -A 9 'cannot run on this machine'; then
      skip "$store" "this machine cannot run the suite $suite; the reason is above"
    elif [[ $line == *'# alone' ]]; then
      alone+=("$suite")
    else
      suites+=("$suite")
    fi
  done
}

# The drivers and the benchmarks are workspaces of their own.
lint_other_workspaces() {
  local workspace
  for workspace in workloads/drivers scripts/bench/checker scripts/bench/load; do
    cargo clippy --target-dir target/lints --locked --manifest-path "$workspace/Cargo.toml" --all-features \
      -- -D warnings || return
  done
}
export -f lint_other_workspaces

# Runs an example's correct test, and then one that must fail with this text.
try_example() { # example, correct test, flawed test, text
  local example=workloads/examples/$1
  [ ! -e "$example/requirements.txt" ] || "$out/python/bin/pip" install -q -r "$example/requirements.txt" || return

  local run=(env "PATH=$out/python/bin:$PATH" "$SPLITBRAIN" run "$example/suite.yaml" --out "$out/$1" --only)
  "${run[@]}" "$2" || return
  ! "${run[@]}" "$3" && grep -q "$4" "$out/$1/latest/report.txt"
}

try_kubernetes() {
  local tests=$PWD/harness/tests/kubernetes
  mkdir "$out/pods"
  if [ -n "${SPLITBRAIN_TEST_CONTEXT:-}" ]; then
    step "Kubernetes" env --chdir="$out/pods" "$tests/run.sh" "$SPLITBRAIN"
  elif [ "$(id -u)" = 0 ] && [ -d /sys/fs/cgroup/freezer ] && [ -d /usr/lib/postgresql/15 ] &&
    scripts/dev/kubernetes.sh fetch "$out/kubernetes"; then
    step "Kubernetes" env LIMIT=2400 scripts/dev/kubernetes.sh run "$out/kubernetes" "$out/pods" sh -ec \
      "'$tests/images.sh' '$SPLITBRAIN'; mkdir /opt/state/tests; cd /opt/state/tests; '$tests/run.sh' '$SPLITBRAIN'"
  else
    skip kubernetes "it needs SPLITBRAIN_TEST_CONTEXT, or root, cgroups of version 1 and Debian's PostgreSQL 15"
  fi
}

try_release() {
  step "release archive" env PROFILE=dev scripts/release.sh "$out/packages"
  if [ -z "${SPLITBRAIN_TEST_ENGINE:-}" ] || [ "$(id -u)" != 0 ] || ! provide kubectl kubernetes-client; then
    skip image "it needs root, a Docker engine and kubectl"
    return
  fi
  step "container image" scripts/dev/try-image.sh "$SPLITBRAIN_TEST_ENGINE" "$out"/packages/*.tar.gz
}

# These two need only processor time, and the steps beside them mostly wait.
start "other lints" bash -c 'beside_step "long tests" bash -c lint_other_workspaces'
start "all random cases" bash -c 'beside_step "long tests" env SPLITBRAIN_LONG_TESTS=1 cargo test --workspace --locked --lib'

# The skipped tests need an idle machine, and have their own steps.
step "long tests" cargo test --workspace --locked --test harness -- --ignored --skip readme:: --skip the_release_gate

select_suites
suites_step "conformance of the drivers" 3 "${conformance[@]}"
suites_step "stores" 3 "${suites[@]}"
suites_step "stores that run alone" 1 "${alone[@]}"
step "commands in the README" cargo test --workspace --locked --test harness -- --ignored --test-threads 1 readme::
step "Python" micromamba create -q -y -p "$out/python" --override-channels -c conda-forge python=3.12 pip pymongo
step "more connection strings" "$out/python/bin/python" scripts/dev/compare-clients.py "$SPLITBRAIN" mysql mongodb
step "ticket shop" try_example ticket-shop synchronous asynchronous 'assertion failed: no ticket is sold twice'
step "job queue" try_example job-queue acks-late acks-early 'jobs were never done'
step "two-phase commit" try_example two-phase-commit decisions-on-disk decisions-in-memory 'reached only one bank'
step "service discovery" try_example service-discovery correct skips-ahead 'n1 sees'
step "client library" try_example client-library no-retries default-retries 'phantom value'
step "mutation matrix" scripts/dev/matrix.sh --covering --out "$out/matrix"

collect "other lints"
collect "all random cases"
try_kubernetes

step "API documentation" env RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --locked
step "example of the library" cargo test --locked --quiet --target-dir target/turmoil \
  --manifest-path workloads/examples/turmoil/Cargo.toml
try_release

summary+=("not run  the other runs of each store (splitbrain run NAME), and the other cells of the matrix")
