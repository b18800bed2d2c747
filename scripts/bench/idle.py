#!/usr/bin/env python3
"""Measures what a nearly idle cluster costs Splitbrain's own processes. Use release builds.

    scripts/bench/idle.py PROGRAM... [--seconds 20]

Each program in turn tests the README's store at five operations per second, without faults. The script
prints its CPU time during the load as a share of one core, and how often its threads woke up. The store
always runs from the first program, and doesn't count.
"""

import argparse
import ctypes
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from standard import describe_readme_store

# The load begins with connecting, and ends with the audit. We leave out both.
MARGIN_SECONDS = 2


@dataclass
class Usage:
    cpu_seconds: float
    wakeups: int


def family(pid: int) -> list[int]:
    """Returns a process and its descendants."""
    lists = Path(f"/proc/{pid}/task").glob("*/children")
    children = [int(child) for path in lists for child in path.read_text().split()]
    return [pid, *(member for child in children for member in family(child))]


def cpu_seconds(pid: int) -> float:
    """Reads a process's CPU clock. Unlike `schedstat`, it includes the threads that have exited."""
    clock = ctypes.c_int()
    error = ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock))
    assert error == 0, f"process {pid} is gone"
    return time.clock_gettime(clock.value)


def usage(pids: list[int]) -> Usage:
    threads = [path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    wakeups = sum(int(path.read_text().split()[2]) for path in threads)
    return Usage(sum(map(cpu_seconds, pids)), wakeups)


def await_load(run: subprocess.Popen[bytes], directory: Path) -> None:
    while not any('"phase":"load"' in path.read_text() for path in directory.glob("runs/*/*/events.jsonl")):
        assert run.poll() is None, "the run ended before its load"
        time.sleep(0.1)


def measure(program: Path, suite: Path, seconds: int) -> Usage:
    """Returns the usage per second."""
    store = suite.with_name("store")
    directory = Path(tempfile.mkdtemp(dir=suite.parent))

    with subprocess.Popen([program, "run", suite, "--quiet"], cwd=directory, stdout=subprocess.DEVNULL) as run:
        await_load(run, directory)
        time.sleep(MARGIN_SECONDS)
        own = [pid for pid in family(run.pid) if not Path(f"/proc/{pid}/exe").samefile(store)]

        before = usage(own)
        time.sleep(seconds)
        after = usage(own)

    assert run.returncode == 0, f"the run ended with exit code {run.returncode}"
    return Usage((after.cpu_seconds - before.cpu_seconds) / seconds, (after.wakeups - before.wakeups) // seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, nargs="+")
    parser.add_argument("--seconds", type=int, default=20)
    arguments = parser.parse_args()

    with tempfile.TemporaryDirectory() as directory:
        suite = Path(describe_readme_store(arguments.programs[0].resolve(), Path(directory)))
        duration = arguments.seconds + 2 * MARGIN_SECONDS
        workload = "{ register: { compare-and-sets: 0 } }"
        test = f"tests: [{{ name: idle, workload: {workload}, rate: 5, duration: {duration}s }}]\n"
        suite.write_text(suite.read_text().replace("suite: standard", "suite: idle") + test)

        for program in arguments.programs:
            used = measure(program.resolve(), suite, arguments.seconds)
            print(f"{program}: {used.cpu_seconds:.2%} of a core, {used.wakeups} wake-ups per second", flush=True)


if __name__ == "__main__":
    main()
