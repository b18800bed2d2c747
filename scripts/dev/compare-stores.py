#!/usr/bin/env python3
"""Runs stores with their default settings under the same four faults, and writes the table of docs/stores.md.

Usage: scripts/dev/compare-stores.py DIRECTORY [STORE...]

A STORE can be NAME@VERSION. Without a STORE it runs all that are in the table. The runs stay in DIRECTORY. Only the rows of the stores
that ran are replaced. SPLITBRAIN=FILE names the program, and JOBS=N runs N stores at a time (2).
"""
import json
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/stores.md"
PROGRAM = os.environ.get("SPLITBRAIN", ROOT / "target/debug/splitbrain")
HEADER = "| store | kill | pause | partition | power cut |\n|---|---|---|---|---|\n"

LOAD = {"clients": 24, "rate": 30, "duration": "16s", "timeout": "2s"}
SCHEDULE = {"at": "2s", "for": "10s"}
# It never overwrites a value, so every lost write is found.
WORKLOAD = {"set": {"lists": 0}}
# Kafka has a partition for each key, so it gets the same values in a few logs.
OTHER_WORKLOADS = {"kafka": "log"}
# The forms of each fault. A store gets the first that it supports.
FAULTS = {
    "kill": [{"kill": {"node": victim, **SCHEDULE}} for victim in ("leader", "n1")],
    "pause": [{"pause": {"node": victim, **SCHEDULE}} for victim in ("leader", "n1")],
    "partition": [{"partition": {"isolate": victim, **SCHEDULE}} for victim in ("leader", "n1")],
    "power-failure": [{"power-failure": {"node": "all", "at": "4s", "for": "1s"}}],
}
# The words for the most common anomalies. Any other has its own name.
SHORT_NAMES = {"lost-write": "**lost**", "divergence": "**diverged**", "stale-read": "stale"}


def base_name(store):
    return store.partition("@")[0]


def suite(store, runs):
    return json.dumps({"suite": base_name(store), "target": store, "defaults": LOAD, "tests": runs})


def supported_runs(store):
    """Yields a run for each fault that the store supports in some form."""
    workload = OTHER_WORKLOADS.get(base_name(store), WORKLOAD)
    for name, forms in FAULTS.items():
        for fault in forms:
            run = {"name": name, "workload": workload, "faults": [fault]}
            checked = subprocess.run([PROGRAM, "validate", "-"], input=suite(store, [run]), capture_output=True, text=True)
            if checked.returncode == 0:
                yield run
                break


def cell(run):
    """Returns the worst that a run has shown."""
    found = {kind for judgement in run["judgements"] for kind in judgement["found"]}
    for kind, name in SHORT_NAMES.items():
        if kind in found:
            return name
    if found:
        return min(found)

    broken = [check["name"] for check in run["checks"] if "broken" in check["outcome"]]
    if run["result"] == "fail" and broken:
        return f"gate `{broken[0]}`"
    return "ok" if run["result"] == "pass" else "undecided"


def run_store(store, directory):
    """Runs a store, and returns its row."""
    out = directory / store
    command = [PROGRAM, "run", "-", "--seed", "1", "--quiet", "--out", out]
    text = suite(store, list(supported_runs(store)))
    code = subprocess.run(command, input=text, text=True, stdout=subprocess.DEVNULL).returncode
    summary = out / "latest/summary.json"
    if not summary.exists():
        sys.exit(f"{store} did not run (exit code {code}); is it installed?")

    line = row(store, json.loads(summary.read_text())["runs"])
    print(line, end="", flush=True)
    return line


def row(store, runs):
    has_page = (ROOT / f"workloads/stores/{base_name(store)}/README.md").exists()
    name = f"[{store}](../workloads/stores/{base_name(store)}/README.md)" if has_page else store
    version = re.search(r"\d[\d.]*", runs[0]["target"].get("version", ""))
    if version and "@" not in store:
        name += f" {version.group()}"

    cells = dict.fromkeys(FAULTS, "not run") | {run["name"]: cell(run) for run in runs}
    return f"| {name} | {' | '.join(cells.values())} |\n"


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    before, _, rest = PAGE.read_text().partition(HEADER)
    table = re.match(r"(\|.*\n)*", rest).group()
    rows = {re.search(r"[\w@.-]+", line).group(): line for line in table.splitlines(keepends=True)}

    stores = sys.argv[2:] or list(rows)
    with ThreadPoolExecutor(int(os.environ.get("JOBS", 2))) as pool:
        rows.update(zip(stores, pool.map(lambda store: run_store(store, Path(sys.argv[1])), stores)))

    PAGE.write_text(before + HEADER + "".join(rows[store] for store in sorted(rows)) + rest[len(table):])


if __name__ == "__main__":
    main()
