# shellcheck shell=bash disable=SC2154 # .ci/run and .ci/steps.sh set the variables.
# The parts of the nightly job. Sourced by .ci/run.

long_test_parts=4
seeded_bug_parts=3

# Parts that run some of the ignored tests in harness/tests, with a filter for their names. The parts
# `long-tests-N` share all the others.
declare -A test_parts=(
  [compose]=compose::
  # The kernel mounts damaged images here, so a bug in ext4 or XFS can take the whole machine down.
  [file-systems]=real_file_systems::
  [readme-own-store]=readme::a_search_of_the_described_store
  [guide-application]=readme::only_asynchronous
  [guide-redis]=readme::redis
  [published-bugs]=readme::the_published_bugs
  [tutorial]=docs::the_tutorial
)

# Each of these starts a cluster for some of the tests in harness/tests/kubernetes/run.sh.
declare -A kubernetes_parts=(
  [kubernetes-etcd]="etcd killed_harness port_forward in_cluster"
  [kubernetes-postgres]="patroni service probes"
  [kubernetes-search]=search
  [kubernetes-suite]=suite
)

list_parts() {
  local file store
  seq --format long-tests-%g "$long_test_parts"
  seq --format seeded-bugs-%g "$seeded_bug_parts"
  printf '%s\n' "${!test_parts[@]}" "${!kubernetes_parts[@]}" | sort
  printf '%s\n' release arm64 packages random-cases simulations other-workspaces replication-models examples test-runners connection-strings matrix safeguards urls

  for file in workloads/stores/*/ci.txt; do
    store=$(basename "$(dirname "$file")")
    echo "store-$store"
    ! grep -q -e --standard "$file" || echo "standard-$store"
  done
}

# Compiles what a part needs. Its other steps then have 20 minutes together.
compile() { # arguments of cargo...
  restore_dependencies
  step 25m "compilation" cargo "$@" --locked || return
  summary+=("         compiled after $SECONDS s")
  # shellcheck disable=SC2034 # .ci/steps.sh reads it.
  deadline=$((SECONDS + 20 * 60))
  install_packages ip=iproute2 nft=nftables
}

compile_tests() {
  compile test -p splitbrain -p splitbrain-faults --no-run --test harness --test faults || return
  provide cargo-nextest cargo-nextest || record "installation of cargo-nextest" 1 "it failed"
}

run_long_tests() { # number of the part
  local filter skips=(--skip the_release_gate --skip the_described_store_passes)
  compile_tests || return
  for filter in "${test_parts[@]}"; do skips+=(--skip "$filter"); done

  step 5m "installation" "$SPLITBRAIN" install etcd
  link_etcd
  unpack_engine
  # Tests in one file take about equally long, so we deal them out in turn.
  step 20m "long tests" cargo long-tests --locked --partition "count:$1/$long_test_parts" -- "${skips[@]}"
}

run_named_tests() { # part
  compile_tests || return
  case $1 in
    compose) unpack_engine; step 5m "installation" "$SPLITBRAIN" install etcd ;;
    file-systems) install_packages mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs ;;
  esac

  step 20m "$1" cargo long-tests --locked "${test_parts[$1]}"
}

# Each line of a store's ci.txt is `NAME: ARGUMENTS`, for `splitbrain install NAME` and `splitbrain run
# ARGUMENTS`. Arguments that begin with `driver conform` are a whole command.
run_store() { # store, options of grep that select the lines...
  local store=$1 lines packages line suite
  compile build || return
  mapfile -t lines < <(grep "${@:2}" "workloads/stores/$store/ci.txt")
  mapfile -t packages < <(printf '%s\n' "${lines[@]%%:*}" | sort -u)

  if ! attempt 15m "installation" "$SPLITBRAIN" install "${packages[@]}"; then
    skip "$store" "it could not be installed"
    return
  fi

  for line in "${lines[@]}"; do
    suite=${line#*: }
    # Power failures need FUSE, which some containers forbid.
    if [[ $suite != driver* ]] && timeout 60 "$SPLITBRAIN" validate "${suite%% *}" | grep -A 9 'cannot run on this machine'; then
      skip "$store" "this machine cannot run the suite $suite; the reason is above"
    else
      step 20m "$suite" scripts/dev/try-stores.sh "$out/stores" "$suite"
    fi
  done
}

run_kubernetes() { # tests...
  local tests=$PWD/harness/tests/kubernetes
  compile build || return
  mkdir "$out/pods"
  if [ -n "${SPLITBRAIN_TEST_CONTEXT:-}" ]; then
    step 20m "Kubernetes" env --chdir="$out/pods" "$tests/run.sh" "$SPLITBRAIN" "$@"
    return
  fi

  if [ "$(id -u)" != 0 ] || [ ! -d /sys/fs/cgroup/freezer ] || [ ! -d /usr/lib/postgresql/15 ]; then
    skip kubernetes "it needs SPLITBRAIN_TEST_CONTEXT, or root, cgroups of version 1 and Debian's PostgreSQL 15"
    return
  fi
  step 10m "installation of Kubernetes" scripts/dev/kubernetes.sh fetch "$out/kubernetes" &&
    step 20m "Kubernetes" env LIMIT=1200 scripts/dev/kubernetes.sh run "$out/kubernetes" "$out/pods" sh -ec \
      "'$tests/images.sh' '$SPLITBRAIN'; mkdir /opt/state/tests; cd /opt/state/tests; '$tests/run.sh' '$SPLITBRAIN' $*"
}

# The other parts test the development build, which differs in its optimization and its overflow checks.
run_release() {
  compile build --release || return
  step 10m "release gate" target/release/splitbrain run --out "$out/release"
}

# Otherwise only a release would compile for Arm.
run_arm64() {
  local target=aarch64-unknown-linux-gnu
  install_packages aarch64-linux-gnu-gcc=gcc-aarch64-linux-gnu /usr/aarch64-linux-gnu/lib/libc.so=libc6-dev-arm64-cross
  if ! command -v aarch64-linux-gnu-gcc >/dev/null || ! attempt 5m "Rust for Arm" rustup target add "$target"; then
    skip arm64 "it needs aarch64-linux-gnu-gcc, and Rust's target $target"
    return
  fi
  step 25m "compilation for Arm" env CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    cargo build --locked --target "$target"
}

run_packages() {
  compile build --workspace --bin splitbrain --example pages || return
  unpack_engine
  step 20m "release archive" env PROFILE=dev scripts/release.sh "$out/packages" || return

  if [ -z "${SPLITBRAIN_TEST_ENGINE:-}" ] || [ "$(id -u)" != 0 ] || ! provide kubectl kubernetes-client; then
    skip image "it needs root, a Docker engine and kubectl"
    return
  fi
  step 10m "container image" scripts/dev/try-image.sh "$SPLITBRAIN_TEST_ENGINE" "$out"/packages/*.tar.gz
}

run_random_cases() {
  compile test --workspace --no-run --lib || return
  step 20m "all random cases" env SPLITBRAIN_LONG_TESTS=1 cargo test --workspace --locked --lib
}

# The other ignored unit tests take their input from the environment, or read gigabytes.
run_simulations() {
  compile test --workspace --no-run --lib || return
  filtered_tests 20m "simulations" cargo test --workspace --locked --lib -- --ignored \
    simulation::seeded_bugs:: without_durable_acceptances the_predicted_anomalies a_search_over_budget
}

# The drivers, the benchmarks and the library's example are workspaces of their own. This part only compiles.
run_other_workspaces() {
  local workspace
  for workspace in workloads/drivers scripts/bench/checker scripts/bench/load; do
    step 10m "lints of $(basename "$workspace")" cargo clippy --target-dir target/lints --locked \
      --manifest-path "$workspace/Cargo.toml" --all-features -- -D warnings
  done
  step 10m "API documentation" env RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --locked
  step 10m "example of the library" cargo test --locked --quiet --target-dir target/turmoil \
    --manifest-path workloads/examples/turmoil/Cargo.toml
}

run_replication_models() {
  compile build || return
  step 10m "replication models" scripts/dev/try-stores.sh "$out/stores" "multi-leader --only all-to-all" \
    "leaderless --only abd-is-linearizable" "shards --only bank-across-shards"
}

# Runs an example's correct test, and then one that must fail with this text.
try_example() { # example, correct test, flawed test, text
  local results=$SPLITBRAIN_CI_JOB/$1
  local run=(env "PATH=$SPLITBRAIN_CI_JOB/python/bin:$PATH" "$SPLITBRAIN" run "workloads/examples/$1/suite.yaml" --out "$results" --only)
  "${run[@]}" "$2" || return
  ! "${run[@]}" "$3" && grep -q "$4" "$results/latest/report.txt"
}
export -f try_example

run_examples() {
  local requirements=(workloads/examples/*/requirements.txt)
  compile build || return
  step 10m "installation" "$SPLITBRAIN" install etcd redis postgres
  install_python "${requirements[@]/#/--requirement=}"

  step 5m "ticket shop" try_example ticket-shop synchronous asynchronous 'assertion failed: no ticket is sold twice'
  step 5m "job queue" try_example job-queue acks-late acks-early 'jobs were never done'
  step 5m "two-phase commit" try_example two-phase-commit decisions-on-disk decisions-in-memory 'reached only one bank'
  step 5m "service discovery" try_example service-discovery correct skips-ahead 'n1 sees'
  step 5m "client library" try_example client-library no-retries default-retries 'phantom value'
}

# Runs the gate from a copy of an example project. It must pass, and then fail once a sync is removed.
try_test_runner() ( # example, the store's source file, test command...
  cp -r "workloads/examples/$1" "$SPLITBRAIN_CI_JOB" && cd "$SPLITBRAIN_CI_JOB/$1" || exit
  PATH=$(dirname "$SPLITBRAIN"):$PATH
  "${@:3}" || exit

  sed -i -e 's|File::.* // Without this sync.*|Ok(())|' -e '/Without this sync/d' "$2"
  ! "${@:3}" && grep -q 'acknowledged writes\? lost' runs/latest/report.txt
)
export -f try_test_runner

run_test_runners() {
  compile build || return
  install_packages go=golang-go

  step 10m "cargo test" try_test_runner cargo-test src/main.rs cargo test
  step 10m "go test" try_test_runner go-test main.go go test -tags=splitbrain -count=1 -timeout=0 -v
}

run_connection_strings() {
  compile build || return
  step 15m "installation" "$SPLITBRAIN" install mysql mongodb
  install_python pymongo
  step 10m "connection strings" "$out/python/bin/python" scripts/dev/compare-clients.py "$SPLITBRAIN" mysql mongodb
}

# Each safeguard and seeded bug that real processes can show has a canary in one of these suites.
run_safeguards() {
  local suite
  compile build || return
  for suite in safeguards seeded-bugs disk; do
    step 20m "the suite $suite" "$SPLITBRAIN" run "$suite" --out "$out/safeguards"
  done
}

# The other stores' drivers would not fit in the time, and `connection-strings` covers their URLs.
run_urls() {
  compile build || return
  install_packages openssl=openssl
  step 15m "installation" "$SPLITBRAIN" install postgres redis etcd
  step 20m "runs by URL" scripts/dev/try-urls.sh postgres redis etcd
}

run_seeded_bugs() { # number of the part
  compile build || return
  step 20m "seeded bugs" scripts/bench/seeded-bugs.sh --check --part "$1/$seeded_bug_parts"
}

run_matrix() {
  compile test --workspace --no-run || return
  step 20m "mutation matrix" scripts/dev/matrix.sh --covering --out "$out/matrix"
}

run_part() { # part
  # shellcheck disable=SC2086 # The list of Kubernetes tests is split on purpose.
  case $1 in
    long-tests-*) run_long_tests "${1##*-}" ;;
    seeded-bugs-*) run_seeded_bugs "${1##*-}" ;;
    store-*) run_store "${1#store-}" -v -e --standard ;;
    standard-*) run_store "${1#standard-}" -e --standard ;;
    kubernetes-*) run_kubernetes ${kubernetes_parts[$1]} ;;
    *) if [ -n "${test_parts[$1]:-}" ]; then run_named_tests "$1"; else "run_${1//-/_}"; fi ;;
  esac
}
