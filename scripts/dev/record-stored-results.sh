#!/usr/bin/env bash
# Records the results of a release that later builds must open, for the tests in harness/tests/stored.
#
# Usage: scripts/dev/record-stored-results.sh PROGRAM ARCHIVE
# The archive has the results, the built-in store's data, and `expected.txt` with the exit code that PROGRAM gave
# for each command that reads them. It needs FUSE, user namespaces and curl.
set -eu -o pipefail
[ $# = 2 ] || { echo "usage: scripts/dev/record-stored-results.sh PROGRAM ARCHIVE" >&2; exit 2; }
archive=$(realpath -m "$2")

# Results contain the paths of the program and of the suite, so these must say nothing about this machine.
work=/tmp/example
mkdir "$work"
node=
trap '[ -z "$node" ] || kill "$node"; rm -rf "$work"' EXIT
install -D "$1" "$work/bin/splitbrain"
PATH=$work/bin:/usr/bin:/bin
cd "$work"

cat >suite.yaml <<'END'
suite: example
target: { store: { nodes: 3, segment-bytes: 65536 } }
defaults: { clients: 3, rate: 40, duration: 3s, timeout: 1s }
tests:
  - name: killed
    workload: set
    faults: [{ kill: { node: leader, at: 1s, for: 300ms } }]
  - name: healthy
    workload: set
END
cat >unsafe.yaml <<'END'
suite: unsafe
target: { store: { nodes: 1, segment-bytes: 65536, set: { fsync: never } } }
defaults: { clients: 3, rate: 40, duration: 3s, timeout: 1s }
tests:
  - name: power-failure
    workload: set
    faults: [{ power-failure: { node: all, at: 1s, for: 300ms } }]
END

record() { # directory, exit code, arguments...
  local code=0
  splitbrain "${@:3}" --seed 7 --quiet --out runs || code=$?
  [ "$code" = "$2" ] || { echo "error: expected exit code $2 for $1, got $code" >&2; exit 1; }
  mv "$(realpath runs/latest)" "results/$1"
}

mkdir results
record pass 0 run suite.yaml --only killed
record failure 1 run unsafe.yaml
record part-1 0 run suite.yaml --part 1/2
record part-2 0 run suite.yaml --part 2/2
record budget 0 run store --standard --set segment-bytes=65536 --only kill --only walk --budget 25s
record repeated 0 run suite.yaml --only healthy --repeat 2
record search 1 explore store --set nodes=1 --set segment-bytes=65536 --set bug=acknowledge-before-fsync \
  --crash-images --first --no-shrink --part 1/2 --budget 1m

# A proof has no link `latest`, and takes its seed from the failure.
splitbrain replay results/failure --prove --suite unsafe.yaml --set fsync=always --old fsync=never --quiet --out proofs
mv proofs/*-proof results/proof

# A node that has saved a snapshot, and has more writes in its log.
address=127.77.0.1:7001
splitbrain node --id n1 --data-dir results/data --client-listen "$address" --peer-listen 127.77.0.1:7002 \
  --segment-bytes 65536 --set snapshot-entries=20 2>/dev/null &
node=$!
for number in $(seq 50); do
  curl --silent --fail --retry 10 --retry-all-errors --retry-delay 1 --output /dev/null --noproxy '*' \
    --request PUT --data "{\"value\":\"$number\"}" "http://$address/kv/k$number"
done
kill -KILL "$node"
wait "$node" || node=

cp -a results scratch
cd scratch
for command in {report,check}\ {pass,failure,failure/power-failure,part-1,search,budget,repeated,proof} logs\ {pass,failure,search} \
  "merge part-1 part-2" "merge part-2" "merge search"; do
  code=0
  # shellcheck disable=SC2086 # The command is split on purpose.
  splitbrain $command >/dev/null 2>&1 || code=$?
  echo "$code $command"
done | tee ../results/expected.txt

tar --directory ../results --sparse --sort=name --owner=0 --group=0 --numeric-owner --create . | gzip -9n >"$archive"
