#!/usr/bin/env bash
# Builds the container image from an archive of scripts/release.sh, and the kubectl that is on PATH.
#
# Usage: scripts/image.sh ARCHIVE [OPTION of docker build]...
#   scripts/image.sh target/packages/splitbrain-x86_64-unknown-linux-gnu.tar.gz --tag splitbrain
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: scripts/image.sh ARCHIVE [OPTION of docker build]..." >&2; exit 2; }
kubectl=$(command -v kubectl) || { echo "error: kubectl is not on PATH; the image contains it" >&2; exit 4; }

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
tar --extract --file "$1" --directory "$context" --strip-components=1
install "$kubectl" "$context/bin/kubectl"
cp "$(dirname "$0")/Dockerfile" "$context/"

docker build "${@:2}" "$context"
