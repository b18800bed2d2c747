#!/usr/bin/env bash
# Measures how fast the weak isolation levels are checked. Exit 1 if a limit is exceeded.
# This is the part of scripts/bench/checker.sh that needs only the program and python3.
#
# Usage: scripts/bench/levels.sh PROGRAM
#
# The history is serializable and in Plume's text format: 1,000,000 reads and writes of 10,000 keys, in
# transactions of 8 steps by 50 sessions, listed by session. In an altered copy, one read returns an older
# value. Figures are for the whole process: CPU time (best of ROUNDS) and peak memory.
#
#   read-committed, awdit-read-committed   1.3 s
#   read-atomic, awdit-read-atomic         1.9 s
#   causal                                 5 s         all within 500 MB
set -eu
program=${1:?usage: scripts/bench/levels.sh PROGRAM}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# Generated in a separate process, because a child inherits the peak memory of its parent.
python3 - "$out" <<'PYTHON'
import random
import sys

TRANSACTIONS, STEPS, SESSIONS, KEYS = 125_000, 8, 50, 10_000
rng = random.Random(30)
held, sessions, altered = [0] * KEYS, [[] for _ in range(SESSIONS)], None
# For each key, the other keys and values that its last writer wrote.
beside = [{} for _ in range(KEYS)]
for number in range(TRANSACTIONS):
    session = rng.randrange(SESSIONS)
    lines, written, seen = sessions[session], {}, {}
    for key in rng.sample(range(KEYS), STEPS):
        if rng.random() < 0.5:
            held[key] += 1
            written[key] = held[key]
            lines.append(f"w({key},{held[key]},{session},{number})")
            continue
        # The altered read misses a write of a transaction that an earlier step has seen.
        if altered is None and number > TRANSACTIONS // 2 and seen.get(key, 0) > 1:
            altered = (session, len(lines), f"r({key},1,{session},{number})")
        seen.update(beside[key])
        lines.append(f"r({key},{held[key]},{session},{number})")
    for key in written:
        beside[key] = written
for name in ["right", "altered"]:
    with open(f"{sys.argv[1]}/{name}.txt", "w") as file:
        file.writelines(line + "\n" for lines in sessions for line in lines)
    session, place, line = altered
    sessions[session][place] = line
PYTHON

python3 - "$program" "$out" "${ROUNDS:-3}" <<'PYTHON'
import os
import subprocess
import sys

program, out, rounds = sys.argv[1], sys.argv[2], int(sys.argv[3])
# Columns: level, limit in seconds, exit code for the altered copy (Adya's read committed allows old reads).
LEVELS = [
    ("read-committed", 1.3, 0),
    ("awdit-read-committed", 1.3, 1),
    ("read-atomic", 1.9, 1),
    ("awdit-read-atomic", 1.9, 1),
    ("causal", 5, 1),
]


def measure(level, name):
    command = [program, "check", "--consistency", level, f"{out}/{name}.txt"]
    _, status, usage = os.wait4(subprocess.Popen(command, stdout=subprocess.DEVNULL).pid, 0)
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss // 1024, os.waitstatus_to_exitcode(status)


missed = False
print("levels    level                 read     seconds     MB  exit")
for level, bar, twin in LEVELS:
    for name, wanted in [("right", 0), ("altered", twin)]:
        seconds, peak, code = min(measure(level, name) for _ in range(rounds))
        print(f"levels    {level:20}  {name:7}  {seconds:7.2f}  {peak:5}  {code:4}", flush=True)
        if seconds > bar or peak > 500 or code != wanted:
            print(f"MISSED: expected at most {bar} s and 500 MB, and exit code {wanted}")
            missed = True
sys.exit(missed)
PYTHON
