#!/usr/bin/env python3
"""Measures how many crash states a minute `explore --crash-points` tests, including its recordings.

    scripts/bench/crash-images.py PROGRAM TARGET [BUDGET]

PROGRAM can also be a build from before crash images, which crashed a live cluster at each point.
Run it on an idle machine.
"""
import json
import subprocess
import sys
import tempfile
from pathlib import Path


def is_crash_state(run):
    """Returns whether a run has tested the recovery from one crash."""
    is_decided = run["result"] == "fail" or run["result"] == "pass" and run["is_complete"]
    is_live_crash = run["parts"][0] == "crash-point" and ": " in run["parts"][-1] and "io-error" not in run["parts"]
    return is_decided and run["name"] == run["plan"] and (is_live_crash or "cut" in run)


def main(program, target, budget="10m"):
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([program, "explore", target, "--crash-points", "--budget", budget, "--no-shrink", "--out", directory])
        lines = Path(directory, "latest/campaign.jsonl").read_text().splitlines()

    runs = [json.loads(line) for line in lines[1:]]
    states = sum(map(is_crash_state, runs))
    minutes = max(run["seconds"] for run in runs) / 60
    print(f"{target}: {states} crash states in {minutes:.1f} minutes, {states / minutes:.1f} a minute")


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    main(*sys.argv[1:])
