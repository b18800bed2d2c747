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

    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    harness = sum(ticks.values()) / os.sysconf("SC_CLK_TCK")
    store = usage.ru_utime + usage.ru_stime - harness
    print(f"{report['runs']} plans in {took:.0f} s ({report['undecided']} undecided): {60 * report['runs'] / took:.1f} a minute")
    print(f"CPU seconds: harness {harness:.0f}, store and its driver {store:.0f}, ratio {harness / store:.2f}")


main(*sys.argv[1:])
