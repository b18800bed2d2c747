#!/usr/bin/env bash
# Builds the release: the program with its drivers, completions and man pages, as an archive and
# as a Debian package, with checksums. Then it runs the release gate with the program from the archive, and
# keeps the packages only if the gate passes. Usage: scripts/release.sh [DIRECTORY]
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

cargo build --release --locked -p splitbrain --bin splitbrain

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
install -D -m 755 "$built/release/splitbrain" "$staging/$name/bin/splitbrain"
# The drivers for stores that do not speak HTTP. Splitbrain looks for them in its own directory.
cargo build --release --locked --manifest-path workloads/drivers/Cargo.toml --target-dir "$target" --all-features
for driver in workloads/drivers/src/bin/*.rs; do
  install -m 755 "$built/release/splitbrain-$(basename "$driver" .rs)" "$staging/$name/bin/"
done
env -u CARGO_BUILD_TARGET cargo run --quiet --locked -p splitbrain --example pages -- "$staging/$name/share"
installer=(scripts/install-targets.sh workloads/stores/*/install-*.sh)
cp --parents "${installer[@]}" "$staging/$name/"
install -m 644 LICENSE README.md CHANGELOG.md "$staging/$name/"

tar -C "$staging" --owner=0 --group=0 -czf "$staging/$name.tar.gz" "$name"

if [ "${CARGO_BUILD_TARGET:-$host}" = "$host" ]; then
  mkdir "$staging/unpacked"
  tar -C "$staging/unpacked" -xzf "$staging/$name.tar.gz"
  "$staging/unpacked/$name/bin/splitbrain" run --quiet --out "$target/release-gate"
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
