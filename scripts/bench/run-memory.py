#!/usr/bin/env python3
"""Shows how the memory of `splitbrain run` depends on the length of its load.

    scripts/bench/run-memory.py PROGRAM [--workload counter] [--rate 5000] [--operations 35000 350000]

For each size, it runs the built-in store without faults, and prints the peak resident memory of the `run`
process before each phase. The planned load ends at `heal`, and the clients stop at `close-clients`.
"""

import argparse
import re
import subprocess
import tempfile
import time
from pathlib import Path

SUITE = """
suite: memory
target:
  store: {{ nodes: 3, profile: raft }}
tests:
  - {{ name: load, workload: {workload}, clients: 64, rate: {rate}, duration: {seconds}s, timeout: 2s }}
"""


def peak_megabytes(pid: int) -> float:
    """Returns 0 once the process has exited."""
    peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(peak[1]) / 1024 if peak else 0


def read_events(scratch: Path) -> str:
    return "".join(events.read_text() for events in scratch.glob("runs/*/load*/events.jsonl"))


def measure(program: Path, suite: str, scratch: Path) -> str:
    (scratch / "suite.yaml").write_text(suite)
    run = subprocess.Popen(
        [str(program), "run", "suite.yaml", "--quiet"], cwd=scratch, stdout=subprocess.PIPE, text=True
    )

    peaks = dict.fromkeys(["heal", "close-clients", "stopped"], 0.0)
    while run.poll() is None:
        peak = peak_megabytes(run.pid)
        events = read_events(scratch)
        peaks.update({phase: max(peak, peaks[phase]) for phase in peaks if f'"phase":"{phase}"' not in events})
        time.sleep(0.05)

    figures = ", ".join(f"{peak:.0f} MiB before {phase}" for phase, peak in peaks.items())
    report = run.communicate()[0]
    return f"{report if run.returncode else report.splitlines()[0]}: {figures}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("--workload", default="counter")
    parser.add_argument("--rate", type=int, default=5000)
    parser.add_argument("--operations", type=int, nargs="+", default=[35_000, 350_000])
    arguments = parser.parse_args()

    for operations in arguments.operations:
        suite = SUITE.format(workload=arguments.workload, rate=arguments.rate, seconds=operations // arguments.rate)
        with tempfile.TemporaryDirectory() as directory:
            print(measure(arguments.program.resolve(), suite, Path(directory)), flush=True)


if __name__ == "__main__":
    main()
