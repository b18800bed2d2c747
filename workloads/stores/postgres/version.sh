#!/bin/sh
# Debian does not put the server programs on PATH.
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
postgres --version
