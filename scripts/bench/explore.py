"""The measurement of explore.sh: explore.py PROGRAM TARGET SECONDS"""

import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path


def harness_ticks(program):
    """Returns the CPU time of each process of the harness: the search, its reapers and its file systems."""
    ticks = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            if os.readlink(f"/proc/{pid}/exe") == program:
                fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                ticks[pid, fields[19]] = int(fields[11]) + int(fields[12])
        except OSError:
            pass  # It has ended, or belongs to the kernel.
    return ticks


def has_faults(run):
    """Earlier versions of the log name only a plan's parts."""
    return bool(run["faults"]) if "faults" in run else run["parts"][0] not in ("no-faults", "recording")


def main(program, target, seconds):
    with tempfile.TemporaryDirectory() as out:
        began = time.monotonic()
        command = [program, "explore", target, "--budget", f"{seconds}s", "--seed", "1", "--no-shrink", "--quiet"]
        search = subprocess.Popen([*command, "--out", out], stdout=subprocess.DEVNULL)

        # A process that ends between two samples loses up to half a second to the store.
        ticks = {}
        while search.poll() is None:
            ticks.update(harness_ticks(os.path.realpath(program)))
            time.sleep(0.5)

        took = time.monotonic() - began
        report = json.loads(Path(out, "latest/findings.json").read_text())
        runs = [json.loads(line) for line in Path(out, "latest/campaign.jsonl").read_text().splitlines()[1:]]

    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    harness = sum(ticks.values()) / os.sysconf("SC_CLK_TCK")
    store = usage.ru_utime + usage.ru_stime - harness
    print(f"{report['runs']} plans in {took:.0f} s ({report['undecided']} undecided): {60 * report['runs'] / took:.1f} a minute")
    print(f"CPU seconds: harness {harness:.0f}, store and its driver {store:.0f}; the harness has {harness / (harness + store):.0%}")

    with_faults = sum(run["name"] == run["plan"] and has_faults(run) for run in runs)
    print(f"{60 * with_faults / took:.1f} plans with faults a minute")
    # Earlier versions of the log lack this time.
    if "audit" in runs[0]:
        print(f"audits take {sum(run['audit'] for run in runs) / sum(run['took'] for run in runs):.0%} of the runs' time")


main(*sys.argv[1:])
