#!/usr/bin/env bash
# Builds the release: the program with its drivers, completions, man pages and license notices, as an archive and
# as a Debian package, with checksums. It keeps them only if the archive passes its test, without root and without
# Rust. It needs Python and binutils.
#
# Usage: scripts/release.sh [DIRECTORY]
# PROFILE=dev packages the development build instead, which tests this script without a second compilation.
# To build for another machine, set Cargo's own variables. For Arm:
#   CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu CC_aarch64_unknown_linux_gnu=aarch64-linux-gnu-gcc \
#   CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc STRIP=aarch64-linux-gnu-strip \
#   scripts/release.sh
set -euo pipefail
cd "$(dirname "$0")/.."

out=$(realpath -m "${1:-target/packages}")
profile=${PROFILE:-release}
version=$(cargo pkgid --package splitbrain | sed 's/.*[@#]//')
host=$(rustc -vV | sed -n 's/^host: //p')
triple=${CARGO_BUILD_TARGET:-$host}
# The name has no version, so that the newest archive always has the same address.
name=splitbrain-$triple
target=${CARGO_TARGET_DIR:-target}
products=${CARGO_BUILD_TARGET:-}/${profile/#dev/debug}

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
chmod 755 "$staging"
tree=$staging/$name

add_notices() {
  mkdir "$tree/notices"
  scripts/notices.py "$triple" >"$tree/notices/crates.txt"
  cp "$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html" "$tree/notices/rust-standard-library.html"
}

# Prints the oldest version of glibc that can run all the programs.
needed_glibc() {
  readelf --version-info --wide "$tree/bin/"* | grep -oP 'Name: GLIBC_\K[0-9.]+' | sort --version-sort | tail -n 1
}

# The README is part of the release, and tells its users which glibc they need.
check_glibc() {
  local needed stated
  needed=$(needed_glibc)
  stated=$(grep -oP 'glibc \K[0-9.]+(?= or later)' README.md)

  if ! printf '%s\n' "$needed" "$stated" | sort --version-sort --check=quiet; then
    echo "error: the programs need glibc $needed, but README.md says $stated; build on Debian 12, or correct it" >&2
    exit 1
  fi
}

build_archive() {
  cargo build --profile "$profile" --locked --workspace --bin splitbrain --example pages
  install -D -m 755 "$target/$products/splitbrain" "$tree/bin/splitbrain"
  # The fault `stall` finds the functions of the built-in store by their symbols.
  "${STRIP:-strip}" --strip-all --wildcard --keep-symbol='*splitbrain_node*' "$tree/bin/splitbrain"

  # Splitbrain looks for drivers in its own directory.
  cargo build --profile "$profile" --locked --manifest-path workloads/drivers/Cargo.toml \
    --target-dir "$target/drivers" --all-features
  local source
  for source in workloads/drivers/src/bin/*; do
    install -m 755 "$target/drivers/$products/splitbrain-$(basename "$source")" "$tree/bin/"
  done

  if [ "$triple" = "$host" ]; then
    "$target/$products/examples/pages" "$tree/share"
  else
    env -u CARGO_BUILD_TARGET cargo run --quiet --locked --example pages -- "$tree/share"
  fi
  # Error messages refer to the pages in docs/.
  cp -r LICENSE README.md CHANGELOG.md docs "$tree/"
  add_notices
  check_glibc
  tar -C "$staging" --owner=0 --group=0 -czf "$staging/$name.tar.gz" "$name"
}

# Runs a command as a new user would: beside the unpacked archive, without root, and with the system's PATH.
as_new_user() { # command...
  local home=$staging/home unprivileged=()
  [ "$(id -u)" != 0 ] || unprivileged=(setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=-all)
  "${unprivileged[@]}" env --ignore-environment --chdir="$home" HOME="$home" XDG_DATA_DIRS="$home/none" \
    PATH="$home/$name/bin:/usr/bin:/bin" "$@"
}

test_archive() {
  mkdir -p "$staging/home/runs"
  tar -C "$staging/home" -xzf "$staging/$name.tar.gz"
  [ "$(id -u)" != 0 ] || chown -R 65534:65534 "$staging/home"

  as_new_user splitbrain run --quiet &&
    as_new_user splitbrain install redis &&
    as_new_user splitbrain run redis --only canary-master-killed --quiet &&
    # Stalls need x86-64.
    if [[ $triple == x86_64-* ]]; then as_new_user splitbrain run faults/stall --quiet; fi
}

build_debian_package() {
  local root=$staging/deb architecture page
  case $triple in
    x86_64-*) architecture=amd64 ;;
    aarch64-*) architecture=arm64 ;;
    *) architecture=$(dpkg --print-architecture) ;;
  esac

  install -D -m 755 -t "$root/usr/bin" "$tree/bin/"*
  install -d "$root/usr/share/man/man1" "$root/DEBIAN"
  for page in "$tree/share/man1/"*; do gzip -9nc "$page" >"$root/usr/share/man/man1/$(basename "$page").gz"; done
  install -D -m 644 "$tree/share/completions/splitbrain.bash" "$root/usr/share/bash-completion/completions/splitbrain"
  install -D -m 644 "$tree/share/completions/_splitbrain" "$root/usr/share/zsh/vendor-completions/_splitbrain"
  install -D -m 644 "$tree/share/completions/splitbrain.fish" "$root/usr/share/fish/vendor_completions.d/splitbrain.fish"
  install -D -m 644 "$tree/LICENSE" "$root/usr/share/doc/splitbrain/copyright"
  install -D -m 644 -t "$root/usr/share/doc/splitbrain/notices" "$tree/notices/"*

  cat >"$root/DEBIAN/control" <<CONTROL
Package: splitbrain
Version: $version
Architecture: $architecture
Maintainer: The authors of Splitbrain <splitbrain@localhost>
Depends: libc6 (>= $(needed_glibc)), libgcc-s1
Section: devel
Priority: optional
Description: tests replicated stores
 Injects faults into a cluster of real processes and checks the recorded history.
CONTROL
  dpkg-deb --root-owner-group -Zgzip --build "$root" "$staging/$name.deb" >/dev/null
}

publish() { # file in the staging directory
  mv "$staging/$1" "$out/"
  (cd "$out" && sha256sum "$1" | tee "$1.sha256")
}

mkdir -p "$out"
build_archive
if [ "$triple" != "$host" ]; then
  echo "warning: this machine cannot run the program for $triple; run its release suite before you publish it" >&2
elif ! test_archive; then
  cp -r "$staging/home/runs" "$out/failed-runs"
  echo "error: the archive failed its test; the runs are in $out/failed-runs" >&2
  exit 1
fi
publish "$name.tar.gz"

if command -v dpkg-deb >/dev/null; then
  build_debian_package
  publish "$name.deb"
else
  echo "no Debian package: dpkg-deb is not installed" >&2
fi
