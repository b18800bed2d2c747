#!/bin/sh
# Prints the version of CouchDB, which has no option for that.
server=$(command -v couchdb) || { echo "couchdb is not on PATH" >&2; exit 1; }
cut -d ' ' -f 2 "$(dirname "$(readlink -f "$server")")/../releases/start_erl.data"
