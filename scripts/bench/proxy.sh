#!/bin/sh
# Measures the overhead of the proxies, against a direct connection and a plain copy loop, and the accuracy
# of short delays; then the overhead of the packet switch. Takes two minutes. Exit 1 if a limit is exceeded.
#
# Runs first on one core, where a round trip does not include waking another core, and then on all cores.
set -eu
cd "$(dirname "$0")/../.."
cargo build --quiet --release --example bench_proxy --example bench_switch
bench=target/release/examples/bench_proxy
[ -x "$bench" ] || bench=${CARGO_TARGET_DIR:?}/release/examples/bench_proxy
missed=0
taskset -c 0 "$bench" || missed=1
echo
"$bench" || missed=1
echo
"${bench%/*}/bench_switch" || missed=1
exit "$missed"
