#!/usr/bin/env bash
# Builds the release: the program with its drivers, completions and man pages, as an archive and
# as a Debian package, with checksums. It keeps them only if the archive passes the release gate and a run
# of Redis, unprivileged and without Rust. Usage: scripts/release.sh [DIRECTORY]
# It builds for the machine that it runs on, or for another one with Cargo's own variables. For Arm:
#   CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu CC_aarch64_unknown_linux_gnu=aarch64-linux-gnu-gcc \
#   CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc scripts/release.sh
set -euo pipefail
cd "$(dirname "$0")/.."

out=$(realpath -m "${1:-target/packages}")
version=$(cargo metadata --no-deps --format-version 1 | sed 's/.*"name":"splitbrain","version":"\([^"]*\)".*/\1/')
host=$(rustc -vV | sed -n 's/^host: //p')
machine=${CARGO_BUILD_TARGET:-$host}
machine=${machine%%-*}
name=splitbrain-$version-$machine-linux
target=${CARGO_TARGET_DIR:-target}
built=$target/${CARGO_BUILD_TARGET:-}

# Runs a command as a new user would: in the unpacked archive, without root, and with the system's PATH.
as_new_user() { # command...
  local unprivileged=()
  [ "$(id -u)" != 0 ] || unprivileged=(setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=-all)
  "${unprivileged[@]}" env --ignore-environment --chdir="$trial" HOME="$trial" PATH="$trial/$name/bin:/usr/bin:/bin" "$@"
}
try_archive() {
  tar -C "$trial" -xzf "$staging/$name.tar.gz"
  [ "$(id -u)" != 0 ] || chown -R 65534:65534 "$trial"

  as_new_user "$name/scripts/install-targets.sh" redis &&
    as_new_user splitbrain run --quiet &&
    as_new_user splitbrain run redis --only canary-master-killed --quiet
}

is_native() { [ "${CARGO_BUILD_TARGET:-$host}" = "$host" ]; }
if is_native && [ ! -x /usr/bin/redis-server ]; then
  printf '%s\n' "error: the test of the archive needs /usr/bin/redis-server" \
    "  = help: install Redis with your system's package manager, such as apt-get install redis-server" >&2
  exit 4
fi

cargo build --release --locked -p splitbrain --bin splitbrain

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
install -D -m 755 "$built/release/splitbrain" "$staging/$name/bin/splitbrain"
# The drivers for stores that do not speak HTTP. Splitbrain looks for them in its own directory.
cargo build --release --locked --manifest-path workloads/drivers/Cargo.toml --target-dir "$target" --all-features
for driver in workloads/drivers/src/bin/*.rs; do
  install -m 755 "$built/release/splitbrain-$(basename "$driver" .rs)" "$staging/$name/bin/"
done
env -u CARGO_BUILD_TARGET cargo run --quiet --locked -p splitbrain-harness --example pages -- "$staging/$name/share"
installer=(scripts/install-targets.sh workloads/stores/*/install-*.sh)
cp --parents "${installer[@]}" "$staging/$name/"
install -m 644 LICENSE README.md CHANGELOG.md "$staging/$name/"

tar -C "$staging" --owner=0 --group=0 -czf "$staging/$name.tar.gz" "$name"

if is_native; then
  trial=$(mktemp -d)
  try_archive || { echo "error: the archive failed its test; the runs are in $trial" >&2; exit 1; }
  rm -rf "$trial"
else
  echo "warning: this machine cannot run the program for $machine; run its gate before you publish it" >&2
fi
mkdir -p "$out"
mv "$staging/$name.tar.gz" "$out/"

if command -v dpkg-deb >/dev/null; then
  case $machine in # Debian's names
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) architecture=$(dpkg --print-architecture) ;;
  esac
  root=$staging/deb
  install -D -m 755 -t "$root/usr/bin" "$staging/$name/bin/"*
  install -d "$root/usr/share/splitbrain"
  cp --parents "${installer[@]}" "$root/usr/share/splitbrain/"
  install -d "$root/usr/share/man/man1" "$root/DEBIAN"
  for page in "$staging/$name/share/man1/"*; do gzip -9nc "$page" >"$root/usr/share/man/man1/$(basename "$page").gz"; done
  install -D -m 644 "$staging/$name/share/completions/splitbrain.bash" "$root/usr/share/bash-completion/completions/splitbrain"
  install -D -m 644 "$staging/$name/share/completions/_splitbrain" "$root/usr/share/zsh/vendor-completions/_splitbrain"
  install -D -m 644 "$staging/$name/share/completions/splitbrain.fish" "$root/usr/share/fish/vendor_completions.d/splitbrain.fish"
  cat >"$root/DEBIAN/control" <<CONTROL
Package: splitbrain
Version: $version
Architecture: $architecture
Maintainer: The authors of Splitbrain <splitbrain@localhost>
Depends: libc6
Section: devel
Priority: optional
Description: tests replicated stores
 Injects faults into a cluster of real processes and checks the recorded history.
 /usr/share/splitbrain/scripts/install-targets.sh installs stores to test.
CONTROL
  dpkg-deb --root-owner-group --build "$root" "$out/$name.deb" >/dev/null
else
  echo "no Debian package: dpkg-deb is not installed" >&2
fi

cd "$out"
rm -f "$name.sha256" # It must not list itself.
sha256sum "$name".* >"$name.sha256"
cat "$name.sha256"
