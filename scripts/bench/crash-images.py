#!/usr/bin/env python3
"""Measures the CPU time that `explore --crash-images` needs for each image whose data it checks.

    scripts/bench/crash-images.py PROGRAM TARGET [OPTION...]
    scripts/bench/crash-images.py target/release/splitbrain etcd --set nodes=3 --budget 3m

We count the whole machine's CPU time, because the kernel tears down namespaces in its own threads. So the machine
must be idle otherwise. The first figure includes the recordings, and the second only the time in which none was
being made. Both include lone starts, and recordings of recoveries.
"""
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path


def busy_seconds():
    user, nice, system, _idle, _waiting, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def search(program, arguments):
    """Returns the search's runs, and the CPU seconds that the machine used in each second."""
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        began, totals = time.monotonic(), [busy_seconds()]
        process = subprocess.Popen([program, "explore", *arguments, "--crash-images", "--no-shrink", "--out", directory])
        while process.poll() is None:
            time.sleep(max(0, began + len(totals) - time.monotonic()))
            totals.append(busy_seconds())
        lines = Path(directory, "latest/campaign.jsonl").read_text().splitlines()
    return [json.loads(line) for line in lines[1:]], [after - before for before, after in zip(totals, totals[1:])]


def is_checked(run):
    """Returns whether a run has checked a new image's data. Older builds have no `is_counted`."""
    is_decided = run["result"] == "fail" or run["result"] == "pass" and run["is_complete"]
    return is_decided and run["name"] == run["plan"] and "cut" in run and run["cut"].get("is_counted", True)


def main(program, *arguments):
    runs, used = search(program, arguments)
    everything = set(range(len(used)))
    recording = set()
    for run in runs:
        if "cut" not in run:
            recording.update(range(int(run["seconds"] - run["took"] / 1e6), int(run["seconds"]) + 2))

    for label, seconds in ("in all", everything), ("between recordings", everything - recording):
        images = sum(is_checked(run) and int(run["seconds"]) in seconds for run in runs)
        if images:
            each = sum(used[second] for second in seconds) / images
            print(f"{label}: {images} images in {len(seconds)} s, {each:.3f} CPU seconds each")


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
