#!/usr/bin/env python3
"""Measures `splitbrain logs` on 100 MB of logs, beside `sort -m` on the same files.

Usage: scripts/bench/logs.py PROGRAM
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()
# This run fails, so that it has an anomaly.
SUITE = """
suite: bench
target: { store: { set: { reads: any } } }
tests: [{ name: logs, workload: register, duration: 3s, faults: [{ partition: { isolate: follower, at: 1s, for: 1s } }] }]
"""


def inflate(run):
    """Appends a million lines to a run's logs, long after its anomaly."""
    with open(run / "log-index.txt", "a") as index:
        for tick in range(10_000):
            node = f"n{tick % 3 + 1}"
            with open(run / "nodes" / node / "stdout.log", "ab") as log:
                log.write((b"%09d " % tick + b"x" * 89 + b"\n") * 100)
                print(100_000_000 + 20_000 * tick, node, "stdout.log", log.tell(), file=index)


def measure(title, command):
    """Prints the best of three times, and the peak memory."""
    times = []
    for _ in range(3):
        began = time.monotonic()
        child = subprocess.Popen(command, stdout=subprocess.DEVNULL, env={**os.environ, "LC_ALL": "C"})
        _, status, usage = os.wait4(child.pid, 0)
        assert status == 0, f"{title} failed"
        times.append(time.monotonic() - began)
    print(f"{title:16} {min(times):6.3f} s  {usage.ru_maxrss / 1024:4.0f} MB")


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    Path("suite.yaml").write_text(SUITE)
    subprocess.run([PROGRAM, "run", "suite.yaml"], stdout=subprocess.DEVNULL)
    inflate(Path("runs/latest/logs"))

    measure("sort -m", ["sort", "-m", *Path("runs/latest/logs/nodes").glob("*/stdout.log")])
    measure("logs", [PROGRAM, "logs"])
    measure("logs --anomaly", [PROGRAM, "logs", "--anomaly"])
