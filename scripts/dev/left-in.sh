#!/usr/bin/env bash
# Prints the PIDs of the processes that work in DIRECTORY or serve a file system for it. This finds the
# leftovers of the runs in that directory only, so several checks can run at once. Namespaces and mounts
# disappear with these processes.
# Usage: scripts/dev/left-in.sh DIRECTORY      (an absolute path)
set -eu
# The pattern also matches the suffix " (deleted)" of a removed directory.
{
  find /proc -mindepth 2 -maxdepth 2 -name cwd -lname "$1/*" 2>/dev/null
  grep -lsaE "disk.--serve.*$1/" /proc/[0-9]*/cmdline
} | sort -u | while IFS=/ read -r _ _ pid _; do
  # Skip zombies, which hold no resources, and processes that have exited since.
  grep -qs '^State:.[^ZX]' "/proc/$pid/status" && echo "$pid"
done || true
