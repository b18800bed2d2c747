#!/usr/bin/env python3
"""Measures `splitbrain logs` on 1 GB of logs. Exits with 1 if it needs 100 MB of memory or drops output.

Usage: scripts/bench/logs.py PROGRAM
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()
SUITE = "{ suite: bench, target: store, runs: [{ name: logs, workload: set, duration: 1s }] }"


def inflate(run):
    """Appends 1 GB to the logs of a run. n3 writes its third as a single line."""
    with open(run / "log-index.txt", "a") as index:
        for tick in range(10_000):
            node = f"n{tick % 3 + 1}"
            with open(run / "nodes" / node / "stdout.log", "ab") as log:
                log.write((b"x" * 99 + (b"x" if node == "n3" else b"\n")) * 1000)
                print(10_000_000 + 20_000 * tick, node, "stdout.log", log.tell(), file=index)


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    Path("suite.yaml").write_text(SUITE)
    subprocess.run([PROGRAM, "run", "suite.yaml"], stdout=subprocess.DEVNULL, check=True)
    inflate(Path("runs/latest/logs"))

    began = time.monotonic()
    child = subprocess.Popen([PROGRAM, "logs"], stdout=subprocess.PIPE)
    printed = sum(map(len, iter(lambda: child.stdout.read(1 << 20), b"")))
    peak = os.wait4(child.pid, 0)[2].ru_maxrss / 1024

print(f"printed {printed / 1e6:.0f} MB in {time.monotonic() - began:.1f} s, with {peak:.0f} MB of memory")
sys.exit(peak >= 100 or printed < 1e9)
