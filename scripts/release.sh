#!/usr/bin/env bash
# Builds what people install: a small program with completions and man pages, as an archive and as a
# Debian package, with checksums. Usage: scripts/release.sh [DIRECTORY]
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
# Every CI job downloads it, so nothing may be added unnoticed.
most=10000000
target=${CARGO_TARGET_DIR:-target}
built=$target/${CARGO_BUILD_TARGET:-}

# Every one of these makes the program smaller: frame pointers need shorter tables for stack traces, the
# folder of the dependencies is not named in it, a fixed address needs no relocations, the linker that comes
# with Rust folds functions with the same code, and LLVM shares instructions that are repeated. Sharing less than
# 64 bytes would cost more in tables for stack traces than it saves.
tools=$(rustc --print sysroot)/lib/rustlib/$host/bin/gcc-ld
cargo fetch --quiet --locked
flags="-C force-frame-pointers=yes"
for sources in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do flags+=" --remap-path-prefix=$sources="; done
RUSTFLAGS=$flags cargo rustc --profile dist --locked -p splitbrain --bin splitbrain -- \
  -C relocation-model=static -C link-arg=-B"$tools" -C link-arg=-fuse-ld=lld -C link-arg=-Wl,--icf=all \
  -C llvm-args=-enable-machine-outliner -C llvm-args=-outliner-benefit-threshold=64

size=$(stat -c %s "$built/dist/splitbrain")
if [ "$size" -gt "$most" ]; then
  echo "error: the program has $size bytes, expected at most $most" >&2
  exit 1
fi

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
install -D -m 755 "$built/dist/splitbrain" "$folder/$name/bin/splitbrain"
# The drivers for stores that do not speak HTTP. Splitbrain finds them beside itself.
cargo build --release --locked --manifest-path workloads/drivers/Cargo.toml --target-dir "$target" --all-features
for driver in workloads/drivers/src/bin/*.rs; do
  install -m 755 "$built/release/splitbrain-$(basename "$driver" .rs)" "$folder/$name/bin/"
done
env -u CARGO_BUILD_TARGET cargo run --quiet --locked -p splitbrain --example pages -- "$folder/$name/share"
install -D -m 755 scripts/install-targets.sh "$folder/$name/scripts/install-targets.sh"
install -m 644 LICENSE README.md CHANGELOG.md "$folder/$name/"

mkdir -p "$out"
tar -C "$folder" --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"

if command -v dpkg-deb >/dev/null; then
  case $machine in # Debian's names
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) architecture=$(dpkg --print-architecture) ;;
  esac
  root=$folder/deb
  install -D -m 755 -t "$root/usr/bin" "$folder/$name/bin/"*
  install -D -m 755 -t "$root/usr/share/splitbrain/scripts" scripts/install-targets.sh
  install -d "$root/usr/share/man/man1" "$root/DEBIAN"
  for page in "$folder/$name/share/man1/"*; do gzip -9nc "$page" >"$root/usr/share/man/man1/$(basename "$page").gz"; done
  install -D -m 644 "$folder/$name/share/completions/splitbrain.bash" "$root/usr/share/bash-completion/completions/splitbrain"
  install -D -m 644 "$folder/$name/share/completions/_splitbrain" "$root/usr/share/zsh/vendor-completions/_splitbrain"
  install -D -m 644 "$folder/$name/share/completions/splitbrain.fish" "$root/usr/share/fish/vendor_completions.d/splitbrain.fish"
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
rm -f "$name.sha256" # Else it would be in its own list.
sha256sum "$name".* >"$name.sha256"
cat "$name.sha256"
