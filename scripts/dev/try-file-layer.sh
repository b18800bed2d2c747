#!/usr/bin/env bash
# Runs two public file system tests on the file layer and in a plain directory, and fails if their results differ:
# pjdfstest (POSIX conformance) and fsx (random reads, writes and mappings of one file).
#
#   scripts/dev/try-file-layer.sh [PROGRAM]
#
# The first call compiles them into target/tools, which needs libacl1-dev. Without root, pjdfstest skips the tests
# that change users.
set -eu -o pipefail
root=$(realpath "$(dirname "$0")/../..")
[ $# -gt 0 ] || cargo build --quiet --locked --manifest-path "$root/Cargo.toml"
program=$(realpath "${1:-$root/target/debug/splitbrain}")

tools=$root/target/tools
PATH=$tools/bin:$PATH
CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$tools" pjdfstest@0.2.2 fsx@0.3.2

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
chmod 755 .
mkdir plain layer

cat >pjdfstest.toml <<END
[features]
posix_fallocate = {}
rename_ctime = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.02
allow_remount = false
expected_failures = []
[dummy_auth]
entries = [["nobody", "$(id -gn nobody)"], ["daemon", "$(id -gn daemon)"]]
END

{
  echo '[weights]'
  printf '%s = 10\n' read write mapread mapwrite truncate
  printf '%s = 2\n' close_open invalidate fsync fdatasync posix_fallocate punch_hole sendfile copy_file_range
} >fsx.toml

run_tools() { # directory, wrapper...
  # A test may fail on the file system underneath too.
  "${@:2}" pjdfstest -c pjdfstest.toml -p "$scratch/$1" || true
  for seed in 1 2 3; do
    "${@:2}" fsx -f fsx.toml -N 5000 -S "$seed" "$scratch/$1/fsx"
    sha256sum <"$1/fsx"
  done
}

run_tools plain >plain.txt
run_tools layer "$program" disk --data layer --orders orders -- >layer.txt

grep -E '^Summary|A-OK' plain.txt layer.txt
grep -q '^Summary' plain.txt

# The C library knows no LINK_MAX for FUSE, so that test is skipped on the layer.
diff -I link_count_max -I LINK_MAX -I '^Summary' plain.txt layer.txt
echo "no other differences"
