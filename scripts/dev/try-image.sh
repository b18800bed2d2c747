#!/usr/bin/env bash
# Builds the container image without a registry, and runs the release suite in it. Its base is made of this
# machine's own shell and libraries. It needs root, and kubectl on PATH.
#
# Usage: scripts/dev/try-image.sh ENGINE ARCHIVE
# ENGINE is a directory that `engine.sh fetch` has filled, and ARCHIVE comes from scripts/release.sh.
set -euo pipefail
scripts=$(realpath "$(dirname "$0")/..")

if [ "${1:-}" != --inside ]; then
  [ $# = 2 ] || { echo "usage: scripts/dev/try-image.sh ENGINE ARCHIVE" >&2; exit 2; }
  state=$(mktemp -d)
  trap 'rm -rf "$state"' EXIT
  "$scripts/dev/engine.sh" run "$1" "$state" "$scripts/dev/try-image.sh" --inside "$(realpath "$2")" "$state"
  exit
fi
archive=$2 base=$3/base

# The base image also stands in for the one with the Docker client.
install -D "$(command -v docker)" "$base/usr/local/bin/docker"
install -D -t "$base/usr/local/libexec/docker/cli-plugins" "$DOCKER_CONFIG/cli-plugins/docker-compose"
install -d -m 1777 "$base/tmp"
for program in /bin/sh /usr/bin/env; do install -D "$program" "$base$program"; done
tar --extract --file "$archive" --to-stdout --wildcards '*/bin/splitbrain' >"$3/splitbrain"
chmod +x "$3/splitbrain"
programs=(/bin/sh /usr/bin/env "$3/splitbrain" "$(command -v docker)")
for library in $(ldd "${programs[@]}" | grep -o '[[:space:]]/[^ ]*' | sort -u); do
  install -D "$library" "$base$library"
done
tar --create --directory "$base" . | docker import --change 'ENV PATH=/usr/local/bin:/usr/bin:/bin' - local-base

"$scripts/image.sh" "$archive" --tag splitbrain --build-arg BASE=local-base --build-arg DOCKER_CLIENT=local-base

container=(docker run --rm --network none)
"${container[@]}" --entrypoint kubectl splitbrain version --client
"${container[@]}" --entrypoint docker splitbrain compose version
# This fails if it has to build a driver, because the image has no Cargo.
"${container[@]}" splitbrain install --driver-only postgres redis etcd
"${container[@]}" splitbrain run --quiet
