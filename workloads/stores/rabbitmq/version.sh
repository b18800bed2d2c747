#!/bin/sh
# Prints the version from the name of the plugin directory.
set -eu
server=$(command -v rabbitmq-server) || { echo "rabbitmq-server is not on PATH" >&2; exit 1; }
cd "$(dirname "$(readlink -f "$server")")/.."
for plugin in plugins/rabbit-4* lib/*/plugins/rabbit-4*; do
    [ ! -e "$plugin" ] || echo "${plugin##*-}"
done
