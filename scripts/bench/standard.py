#!/usr/bin/env python3
"""Compares two builds on the standard suite, in turn. Use an idle machine and release builds.

    scripts/bench/standard.py OLD NEW [--runs 3] [--target etcd]

Without a target, it tests the store that the README describes to `splitbrain init`. It prints each run's
wall time, faults and CPU time, and then the ratios of the medians. `perf` tells our own processes from the
store's. The built-in store is the same program, so it runs under another name, and always from OLD.
"""

import argparse
import json
import re
import shutil
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

README = Path(__file__).resolve().parents[2] / "README.md"
SAMPLES_PER_SECOND = 199


@dataclass
class Run:
    code: int
    seconds: float
    own_cpu: float
    all_cpu: float
    faults: int


def describe_readme_store(old: Path, scratch: Path) -> str:
    """Writes the README's target, and returns its path."""
    shutil.copy(old, scratch / "store")
    command = re.search(r"^splitbrain init my-store.*?\n(?=splitbrain run)", README.read_text(), re.M | re.S)
    assert command, "the README has no `splitbrain init`"

    script = command[0].replace("'splitbrain node", f"'{scratch}/store node").replace("splitbrain", '"$0"', 1)
    subprocess.run(["sh", "-c", script, old], cwd=scratch, check=True, stdout=subprocess.DEVNULL)
    return str(scratch / "my-store.yaml")


def cpu_seconds(samples: Path, store: str) -> tuple[float, float]:
    """Returns the CPU time of the processes that never ran the store's program, and of all processes."""
    script = ["perf", "script", "--input", str(samples), "--fields", "pid,ip,dso"]
    lines = subprocess.run(script, check=True, capture_output=True, text=True).stdout.splitlines()
    pids = [line.split()[0] for line in lines]
    nodes = {line.split()[0] for line in lines if line.endswith(f"/{store})")}

    own = sum(pid not in nodes for pid in pids)
    return own / SAMPLES_PER_SECOND, len(pids) / SAMPLES_PER_SECOND


def measure(program: Path, target: str, store: str, seed: int, scratch: Path) -> Run:
    samples = scratch / "perf.data"
    record = ["perf", "record", "--quiet", "-e", "cpu-clock", "-F", str(SAMPLES_PER_SECOND), "-o", str(samples)]
    suite = [str(program), "run", "--standard", target, "--quiet", "--seed", str(seed)]

    began = time.monotonic()
    code = subprocess.run([*record, "--", *suite], cwd=scratch, stdout=subprocess.DEVNULL).returncode
    seconds = time.monotonic() - began

    runs = json.loads((scratch / "runs/latest/summary.json").read_text())["runs"]
    faults = sum(fault.get("in_force") is not None for run in runs for fault in run["faults"])
    return Run(code, seconds, *cpu_seconds(samples, store), faults)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--target", help="a shipped store whose program has the same name")
    arguments = parser.parse_args()

    programs = {"old": arguments.old.resolve(), "new": arguments.new.resolve()}
    results: dict[str, list[Run]] = {"old": [], "new": []}
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        target = arguments.target or describe_readme_store(programs["old"], scratch)
        for seed in range(1, arguments.runs + 1):
            for name, program in programs.items():
                run = measure(program, target, (arguments.target or "store").partition("@")[0], seed, scratch)
                results[name].append(run)
                print(
                    f"{name}, seed {seed}: exit code {run.code}, {run.seconds:.1f} s, {run.faults} faults, "
                    f"{run.own_cpu:.1f} of {run.all_cpu:.1f} s of CPU time are ours",
                    flush=True,
                )

    wall = {name: median(run.seconds for run in runs) for name, runs in results.items()}
    cpu = {name: median(run.own_cpu for run in runs) for name, runs in results.items()}
    print(f"new / old: {wall['new'] / wall['old']:.2f} of the time, {cpu['new'] / cpu['old']:.2f} of our CPU time")


if __name__ == "__main__":
    main()
