"""Runs the standard suite once on each seeded bug of the built-in store, and prints which test catches it.

The suite is stopped at its first failure. Only a failure counts as caught; an undecided suite is a miss.
With --check, it skips the bugs that the reference lists as missed, and fails if two seeds both miss any other.
"""

import argparse
import fnmatch
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from bugs import BUGS, SPLITBRAIN, Seeded, findings

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference/standard-suite.md"
EXIT_CODES = {0: "missed", 3: "missed (undecided)"}


def first_failure(out):
    """Returns the first failed run in a suite, if it has one."""
    summary = out / "latest/summary.json"
    runs = json.loads(summary.read_text())["runs"] if summary.exists() else []
    return next((run for run in runs if run["result"] == "fail"), None)


def run_suite(bug, out):
    """Runs the suite until it ends or a test fails. Returns its exit code."""
    suite = {"suite": bug.switch, "target": bug.target}
    if bug.level:
        suite["consistency"] = bug.level

    settings = [f"--set={setting}" for setting in [f"bug={bug.switch}", *bug.settings.split()]]
    command = [SPLITBRAIN, "run", "-", *settings, "--fail-fast", "--quiet", "--out", out]
    return subprocess.run(command, input=json.dumps(suite), text=True, stdout=subprocess.DEVNULL).returncode


def describe(run):
    symptoms = set().union(*map(findings, [run, *run.get("alongside", [])]))
    return f"`{run['name']}`: {', '.join(sorted(symptoms))}"


def main():
    parser = argparse.ArgumentParser(prog="seeded-bugs.sh", description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], help="the bugs to run, such as 'vote-*'")
    parser.add_argument("--out", type=Path, help="where to keep the runs; by default they are deleted")
    parser.add_argument("--part", default="1/1", help="run only this share of the bugs, such as 2/4")
    parser.add_argument("--check", action="store_true", help="fail if the suite misses more than the reference says")
    options = parser.parse_args()

    bugs = [bug for bug in BUGS if isinstance(bug, Seeded) and bug.target == "store"]
    bugs = [bug for bug in bugs if any(fnmatch.fnmatch(bug.switch, pattern) for pattern in options.patterns)]
    part, parts = map(int, options.part.split("/"))
    bugs = bugs[part - 1 :: parts]
    if options.check:
        admitted = REFERENCE.read_text().split("## What it misses")[1]
        bugs = [bug for bug in bugs if f"`{bug.switch}`" not in admitted]

    caught = 0
    print("| bug | first failure | time |\n|---|---|---:|")
    for bug in bugs:
        with tempfile.TemporaryDirectory() as scratch:
            out = (options.out or Path(scratch)) / bug.switch
            began = time.monotonic()
            code = run_suite(bug, out)
            if options.check and code != 1:
                code = run_suite(bug, out)
            failure = first_failure(out)

        caught += failure is not None
        result = describe(failure) if failure else EXIT_CODES.get(code, f"could not run (exit code {code})")
        print(f"| `{bug.switch}` | {result} | {time.monotonic() - began:.0f} s |", flush=True)
    print(f"\n{caught} of {len(bugs)} caught")
    if options.check and not (bugs and caught == len(bugs)):
        sys.exit(1)


if __name__ == "__main__":
    main()
