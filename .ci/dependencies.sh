#!/usr/bin/env bash
# Keeps the compiled dependencies from one CI job to the next. Our own crates are compiled in every job.
#
# Usage: .ci/dependencies.sh restore|save
# `restore` fills the target directory of a fresh clone. `save` does nothing if the cache is up to date.
# The cache is ~/.cache/splitbrain-ci, or the same name in XDG_CACHE_HOME. It is safe to delete.
set -eu -o pipefail
cd "$(dirname "$0")/.."

cache=${XDG_CACHE_HOME:-$HOME/.cache}/splitbrain-ci
# Cargo decides what it can reuse. The key only keeps old versions from piling up.
key=$({ rustc -vV && cat Cargo.toml Cargo.lock; } | sha256sum)
entry=$cache/${key:0:16}

restore() {
  if [ -e target ]; then
    echo "the target directory exists, and is used as it is"
  elif [ -d "$entry" ]; then
    cp -a "$entry" target
    echo "restored the compiled dependencies from $entry"
  else
    echo "no compiled dependencies in $entry, so this job takes longer"
  fi
}

save() {
  [ ! -d "$entry" ] || return 0
  rm -rf "$cache"
  mkdir -p "$cache"

  # The entry gets its name only when it is complete.
  partial=$(mktemp -d -p "$cache")
  mkdir "$partial/debug"
  cp -a target/CACHEDIR.TAG "$partial"
  cp -a target/debug/{.fingerprint,build,deps} "$partial/debug"
  cargo clean --quiet --locked --workspace --target-dir "$partial"
  chmod 755 "$partial"
  mv -T "$partial" "$entry"
  echo "saved the compiled dependencies in $entry"
}

case $* in
  restore) restore ;;
  save) save ;;
  *) echo "usage: .ci/dependencies.sh restore|save" >&2 && exit 2 ;;
esac
