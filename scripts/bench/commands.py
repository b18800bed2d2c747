#!/usr/bin/env python3
"""Measures the cost of the workload `commands`. Exits with 1 if a limit is exceeded.

Usage: scripts/bench/commands.py PROGRAM      a release build of splitbrain

start   the median duration of a command that does nothing, minus the same without Splitbrain: at most 10 ms
lines   assertion lines read per second: at least 50,000, and ten times the lines add at most 20 MB
"""

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()


def run(directory, commands):
    """Runs a workload. Returns its events, and the peak memory in MB."""
    load = {"name": "bench", "workload": {"commands": commands}, "clients": 1, "rate": "max", "duration": "3s"}
    suite = {"suite": "bench", "target": {"store": {"nodes": 1}}, "tests": [load]}
    (directory / "suite.yaml").write_text(json.dumps(suite))

    child = subprocess.Popen([PROGRAM, "run", "suite.yaml", "--quiet"], cwd=directory, stdout=subprocess.DEVNULL)
    peak = os.wait4(child.pid, 0)[2].ru_maxrss / 1024
    lines = (directory / "runs/latest/bench/events.jsonl").read_text().splitlines()
    return [json.loads(line) for line in lines[1:]], peak


def executions(events):
    return [record["event"]["executed"] for record in events if "executed" in record["event"]]


def measure_start(directory):
    true = shutil.which("true")
    plain = []
    for _ in range(500):
        began = time.perf_counter()
        os.waitpid(os.posix_spawn(true, [true], os.environ), 0)
        plain.append(1000 * (time.perf_counter() - began))

    events, _ = run(directory, {"run": true, "repeat": True})
    ours = [(execution["ended"] - execution["began"]) / 1000 for execution in executions(events)]
    added = statistics.median(ours) - statistics.median(plain)
    print(f"start   {statistics.median(ours):.2f} ms over {len(ours)} executions, {added:.2f} ms more than plain")
    return added <= 10


def assertion(message, condition):
    location = {"file": "tests/orders/parallel_driver_buy.py", "function": "buy", "class": "", "begin_line": 17}
    fields = {"id": message, "message": message, "assert_type": "always", "display_type": "Always"}
    fields |= {"hit": True, "must_hit": True, "condition": condition, "location": location, "details": {"seat": 7}}
    return json.dumps({"antithesis_assert": fields}) + "\n"


def measure_lines(directory, count):
    """Every line has a new message, and only the last one fails. Returns the rate and the peak memory."""
    with open(directory / "lines", "w") as lines:
        lines.writelines(assertion(f"seat {number} is sold once", number < count) for number in range(1, count + 1))
    driver = directory / "singleton_driver_lines"
    driver.write_text('#!/bin/sh\nmv lines "$ANTITHESIS_SDK_LOCAL_OUTPUT"\n')
    driver.chmod(0o755)

    events, peak = run(directory, {"in": "."})
    last = [record for record in events if "assertion" in record["event"]][-1]
    assert last["event"]["assertion"]["state"] == "failed", "the last line was not read"
    rate = 1e6 * count / (last["us"] - executions(events)[0]["began"])
    print(f"lines   {count:9,} at {rate:,.0f} a second, peak {peak:.0f} MB")
    return rate, peak


with tempfile.TemporaryDirectory() as name:
    starts_fast = measure_start(Path(name))
    _, small_peak = measure_lines(Path(name), 100_000)
    rate, large_peak = measure_lines(Path(name), 1_000_000)
if not (starts_fast and rate >= 50_000 and large_peak <= small_peak + 20):
    sys.exit("MISSED")
