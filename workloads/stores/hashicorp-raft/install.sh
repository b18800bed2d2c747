#!/bin/bash
# Builds the server into the directory $1.
CGO_ENABLED=0 exec go build -C server -v -buildvcs=false -o "$1/bin/raft-kv" .
