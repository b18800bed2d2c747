#!/usr/bin/env bash
# Measures the search for version orders. Exit 1 if a history stays undecided, or a limit is exceeded.
# This is a part of scripts/bench/checker.sh that needs only the program and python3.
#
# Usage: scripts/bench/orders.sh PROGRAM
#
# The histories are register transactions of simulated databases, from simulate-store.py. Times are the CPU
# time of the whole process.
#
#   small   100 to 1,000 transactions of 10 or 30 clients, 20 seeds each: the slowest within 2 s
#   large   100,000 transactions of a store with snapshot isolation: a pass within 1 s
set -eu
program=${1:?usage: scripts/bench/orders.sh PROGRAM}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

python3 - "$program" "$out/history.edn" "$(dirname "$0")/simulate-store.py" <<'PYTHON'
import os
import subprocess
import sys
from collections import Counter

program, path, simulator = sys.argv[1:]
SMALL = [(size, clients, seed) for size, clients in [(100, 10), (300, 10), (1000, 10), (1000, 30)] for seed in range(1, 21)]
# Columns: store, level, histories, limit in seconds, whether the store keeps the level.
ROWS = [
    ("si", "serializable", SMALL, 2, False),
    ("no-conflicts", "snapshot-isolation", SMALL, 2, False),
    ("stale-reads", "serializable", SMALL, 2, True),
    ("si", "snapshot-isolation", SMALL, 2, True),
    ("stale-si", "snapshot-isolation", SMALL, 2, True),
    ("si", "snapshot-isolation", [(100_000, 10, 1)], 1, True),
]


def measure(store, level, size, clients, seed):
    with open(path, "w") as file:
        subprocess.run([sys.executable, simulator, "wr", store, str(size), str(clients), "1", str(seed)], stdout=file, check=True)
    check = subprocess.Popen([program, "check", "--consistency", level, path], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(check.pid, 0)
    return usage.ru_utime + usage.ru_stime, os.waitstatus_to_exitcode(status)


missed = False
print("orders    store         level               transactions  pass  fail  other  slowest")
for store, level, histories, limit, is_kept in ROWS:
    results = [measure(store, level, *history) for history in histories]
    codes = Counter(code for _, code in results)
    other = len(results) - codes[0] - codes[1]
    slowest = max(results)[0]
    print(f"orders    {store:12}  {level:18}  {histories[-1][0]:12}  {codes[0]:4}  {codes[1]:4}  {other:5}  {slowest:5.2f} s", flush=True)
    if other or slowest > limit or is_kept and codes[1]:
        print(f"MISSED: expected {'a pass' if is_kept else 'a verdict'} within {limit} s for each history")
        missed = True
sys.exit(missed)
PYTHON
