#!/usr/bin/env python3
"""Measures the CPU time that one operation costs the harness and its driver, beside redis-benchmark.

Usage: scripts/bench/operation-cost.py PROGRAM      after `splitbrain install redis`, on an idle machine

The cost includes recording and checking the history. It is the difference between a run at full speed and
a nearly idle one, without the server's share.
"""

import json
import os
import re
import resource
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()
REQUESTS = 200_000
SUITE = """
suite: cost
target: {{ like: redis, nodes: 1 }}
tests: [{{ name: load, workload: {{ register: {{ compare-and-sets: 0 }} }}, clients: 10, rate: {rate}, duration: 10s }}]
"""


def sample(seconds):
    """Adds the CPU time of our program and driver to `seconds`, by process."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            name = Path(os.readlink(f"/proc/{pid}/exe")).name
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        except OSError:
            continue  # It has exited, or belongs to the kernel.
        if name in (PROGRAM.name, "splitbrain-redis"):
            seconds[name, pid] = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def run(rate):
    """Returns the number of operations, and the CPU seconds of the harness and of the driver."""
    Path("suite.yaml").write_text(SUITE.format(rate=rate))
    seconds = {}
    with subprocess.Popen([PROGRAM, "run", "suite.yaml"], stdout=subprocess.DEVNULL) as harness:
        while harness.poll() is None:
            sample(seconds)
            time.sleep(0.1)
    assert harness.returncode == 0, "the run did not pass"

    kinds = json.loads(Path("runs/latest/summary.json").read_text())["runs"][0]["operations"]
    operations = sum(kind["ok"] for kind in kinds)
    driver = sum(time for (name, _), time in seconds.items() if name == "splitbrain-redis")
    return operations, sum(seconds.values()) - driver, driver


def reference():
    """Returns redis-benchmark's CPU seconds per request."""
    shown = subprocess.check_output([PROGRAM, "cluster", "show", "redis"], text=True)
    env = {**os.environ, **dict(re.findall(r"^env: (PATH|LD_LIBRARY_PATH)=(.*)$", shown, re.M))}
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = str(free.getsockname()[1])

    quiet = {"env": env, "stdout": subprocess.DEVNULL}
    with subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""], **quiet) as server:
        time.sleep(1)
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(["redis-benchmark", "-p", port, "-c", "10", "-n", str(REQUESTS // 2), "-t", "get,set"], **quiet)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        server.terminate()
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) / REQUESTS


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    operations, harness, driver = (busy - idle for busy, idle in zip(run("max"), run(20)))
    theirs = reference()

ours = (harness + driver) / operations
print(f"splitbrain       {ours * 1e3:.3f} ms an operation, {driver / (harness + driver):.0%} of it in the driver")
print(f"redis-benchmark  {theirs * 1e3:.3f} ms, so we need {ours / theirs:.1f} times as much")
