#!/usr/bin/env python3
"""Runs the standard suite on stores with their default settings, and writes the table in docs/stores.md.

Usage: scripts/dev/compare-stores.py DIRECTORY [STORE...]

A STORE can be NAME@VERSION. Without a STORE it runs all that are in the table. The runs stay in DIRECTORY. Only the
rows of the stores that ran are replaced. SPLITBRAIN=FILE names the program.
"""
import json
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/stores.md"
PROGRAM = os.environ.get("SPLITBRAIN", ROOT / "target/debug/splitbrain")
HEADER = "| store | tests passed | lost writes in | other results |\n|---|---|---|---|\n"

# Many stores serve stale reads by default, so we only ask that writes last. A set never overwrites a value, so every
# lost write is found.
GUARANTEE = {"consistency": "eventual", "workloads": ["set"]}
# `eventual` needs local reads. A store without them is only read after the load, through its leader.
FINAL_READ_ONLY = {"workloads": [{"set": {"lists": 0}}]}
OTHER_GUARANTEES = {
    "dqlite-demo": FINAL_READ_ONLY,
    # Kafka has a partition for each key, so it gets the same values in a few logs.
    "kafka": {"workloads": ["log"]},
    "nats": {**FINAL_READ_ONLY, "set": {"reads": "leader"}},
    "rabbitmq": FINAL_READ_ONLY,
}


def suite(store):
    """Returns a suite without tests, whose target has none of our safe settings, exceptions and known bugs."""
    name, _, version = store.partition("@")
    explore = {"set": None, "guarantees": [OTHER_GUARANTEES.get(name, GUARANTEE)]}
    target = {"like": name, "explore": explore, "bugs": None}
    if version:
        target["set"] = {"version": version}

    skip = {"crash-images": "the page has a separate table for crash images"}
    return json.dumps({"suite": name, "target": target, "skip": skip})


def symptom(run):
    """Returns the worst that a run has shown, given that it did not pass."""
    found = {kind for judgement in run["judgements"] for kind in judgement["found"]}
    if found:
        return "lost-write" if "lost-write" in found else min(found)

    broken = [check["name"] for check in run["checks"] if "broken" in check["outcome"]]
    return f"gate `{broken[0]}`" if run["result"] == "fail" else run["result"]


def run_store(store, directory):
    """Runs a store, and returns its row."""
    out = directory / store
    command = [PROGRAM, "run", "-", "--seed", "1", "--quiet", "--out", out]
    code = subprocess.run(command, input=suite(store), text=True, stdout=subprocess.DEVNULL).returncode
    summary = out / "latest/summary.json"
    if not summary.exists():
        sys.exit(f"{store} did not run (exit code {code}); is it installed?")
    return row(store, json.loads(summary.read_text()))


def row(store, summary):
    runs = summary["runs"]
    page = f"workloads/stores/{store.partition('@')[0]}/README.md"
    name = f"[{store}](../{page})" if (ROOT / page).exists() else store
    version = re.search(r"\d[\d.]*", runs[0]["target"].get("version", ""))
    if version and "@" not in store:
        name += f" {version.group()}"

    tests_by_symptom = {}
    for run in runs:
        if run["result"] != "pass":
            tests_by_symptom.setdefault(symptom(run), []).append(run["name"])

    passed = sum(run["result"] == "pass" for run in runs)
    lost = ", ".join(tests_by_symptom.pop("lost-write", []))
    others = [f"{what} in {', '.join(tests)}" for what, tests in tests_by_symptom.items()]
    if all(run["name"] != "power-failure" for run in runs):
        others.append("power failures not tested")
    return f"| {name} | {passed} of {len(runs)} | {lost} | {'; '.join(others)} |\n"


def read_page():
    """Returns the text before the table, its rows by store, and the text after it."""
    before, rest = PAGE.read_text().split(HEADER)
    table = re.match(r"(\|.*\n)*", rest).group()
    rows = {re.search(r"[\w@.-]+", line).group(): line for line in table.splitlines(keepends=True)}
    return before, rows, rest[len(table):]


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)

    for store in sys.argv[2:] or list(read_page()[1]):
        line = run_store(store, Path(sys.argv[1]))
        print(line, end="", flush=True)

        before, rows, after = read_page()
        rows[store] = line
        PAGE.write_text(before + HEADER + "".join(rows[name] for name in sorted(rows)) + after)


if __name__ == "__main__":
    main()
