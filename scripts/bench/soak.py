#!/usr/bin/env python3
"""Shows that a long search does not leak memory, file descriptors, ports or disk space.

Usage: scripts/bench/soak.py PROGRAM [TARGET [MINUTES]]      (store, 45 minutes)

Runs `PROGRAM explore TARGET -j2`, samples it every second, and prints the peaks for each ninth of the time.
Only Splitbrain's own processes count, not the store's nodes. Exits with 1 if a peak in the last third is more
than twice the peak before it; the plans differ, so the peaks vary.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

COLUMNS = ["memory_MiB", "descriptors", "ports", "disk_MiB"]
PERIODS = 9
LISTEN = "0A"


def descendants(root):
    children = defaultdict(list)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parent = stat.read_text().rpartition(")")[2].split()[1]
        except (OSError, IndexError):
            continue
        children[int(parent)].append(int(stat.parent.name))

    found = [root]
    for pid in found:
        found += children[pid]
    return found


def usage(pid, program):
    """Returns a harness process's memory in MiB, its descriptors and its listening ports."""
    process = Path(f"/proc/{pid}")
    is_node = (process / "cmdline").read_bytes().split(b"\0")[1:2] == [b"node"]
    if is_node or not (process / "exe").samefile(program):
        return 0, 0, 0

    status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
    memory = int(status["RssAnon"].split()[0]) / 1024

    files = []
    for descriptor in (process / "fd").iterdir():
        try:
            files.append(os.readlink(descriptor))
        except FileNotFoundError:
            pass
    sockets = (line.split() for line in (process / "net/tcp").read_text().splitlines()[1:])
    listening = {f"socket:[{fields[9]}]" for fields in sockets if fields[3] == LISTEN}
    return memory, len(files), len(listening.intersection(files))


def sample(root, program, out):
    usages = [(0, 0, 0)]
    for pid in descendants(root):
        try:
            usages.append(usage(pid, program))
        except (OSError, KeyError):
            pass  # It has just exited.

    # Files vanish while `du` runs, so ignore its exit code.
    du = subprocess.run(["du", "-sxm", out], capture_output=True, text=True, check=False)
    return [*map(sum, zip(*usages)), int(du.stdout.split()[0])]


def main(program, target="store", minutes="45"):
    program = os.path.realpath(program)
    period = int(minutes) * 60 / PERIODS
    peaks = [[0] * len(COLUMNS) for _ in range(PERIODS)]

    with tempfile.TemporaryDirectory() as out, tempfile.TemporaryFile("w+") as screen:
        command = [program, "explore", target, "-j2", "--budget", f"{minutes}m", "--out", out, "--quiet"]
        began = time.monotonic()
        with subprocess.Popen(command, stdout=screen) as search:
            while search.poll() is None:
                index = min(int((time.monotonic() - began) / period), PERIODS - 1)
                peaks[index] = list(map(max, peaks[index], sample(search.pid, program, out)))
                time.sleep(1)
        screen.seek(0)
        print(screen.read())

    print(f"{'minute':>6}", *(f"{name:>12}" for name in COLUMNS))
    for index, row in enumerate(peaks, 1):
        print(f"{index * period / 60:6.0f}", *(f"{value:12.0f}" for value in row))
    if not any(peaks[-2]):
        sys.exit("the search ended early")

    last_third = PERIODS * 2 // 3
    columns = zip(COLUMNS, zip(*peaks))
    grown = [name for name, values in columns if max(values[last_third:]) > 2 * max(values[:last_third])]
    if grown:
        sys.exit(f"still growing: {', '.join(grown)}")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
