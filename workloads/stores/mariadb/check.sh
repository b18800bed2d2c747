#!/bin/sh
# Rejects server options that conflict with operator.sh, which enables semi-sync on the primary only.
case $* in
*semi?sync?master?enabled* | *semi?sync?source?enabled*)
    echo "the operator sets this option; help: use semi-sync=1" >&2
    exit 1
    ;;
esac
