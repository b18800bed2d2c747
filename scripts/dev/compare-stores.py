#!/usr/bin/env python3
"""Runs the standard suite on a shipped store with its default settings, and writes its row in docs/stores.md.

Usage: scripts/dev/compare-stores.py DIRECTORY STORE

The store must be installed. The results stay in DIRECTORY/STORE. A suite that does not finish within 20 minutes is
stopped, and the same command continues it. To measure afresh, name another DIRECTORY. SPLITBRAIN=FILE names the
program.
"""
import json
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/stores.md"
STORES = ROOT / "workloads/stores"
PROGRAM = os.environ.get("SPLITBRAIN", ROOT / "target/debug/splitbrain")
HEADER = "| store | checked for | tests passed | findings |\n|---|---|---|---|\n"
LIMIT_MINUTES = 20
# The exit codes for pass, fail and undecided.
VERDICTS = (0, 1, 3)

# These stores claim linearizability with their default settings, so they get every workload that they support.
LINEARIZABLE = {
    "antietcd": {},
    "dqlite-demo": {},
    "etcd": {"set": {"election-timeout": 300}},
    "hashicorp-raft": {},
    "object-store": {
        "skip": dict.fromkeys(
            ["crash-images", "io-error", "partial-partition", "one-way-partition"],
            "the nodes have neither files nor peers",
        )
    },
    "pysyncobj": {},
    "small-raft": {},
}

# The others serve stale reads by default, so we only ask that writes last. A set never overwrites a value, so every
# lost write is found.
DURABLE = {"consistency": "eventual", "workloads": ["set"]}
# `eventual` needs local reads. A store without them is only read after the load, through its leader.
FINAL_READ_ONLY = {"workloads": [{"set": {"lists": 0}}]}
DURABLE_VARIANTS = {
    # Kafka has a partition for each key, so it gets the same values in a few logs.
    "kafka": {"nodes": [4], "workloads": ["log"]},
    "mongodb": {**DURABLE, "set": {"election-timeout": 2000}},
    "nats": {**FINAL_READ_ONLY, "set": {"reads": "leader"}},
    "rabbitmq": FINAL_READ_ONLY,
    "redis-cluster": {**DURABLE, "skip": {"membership": "a spare becomes a new shard"}},
}

# These also work with four and five nodes. The others have a quorum or a list of nodes for their own size.
RESIZABLE = {*LINEARIZABLE, "consul", "openldap", "zookeeper"}
NAMED_TESTS_MAX = 3


def suite(store):
    """Returns a suite without tests, whose target has none of our safe settings and exceptions.

    The target keeps its `bugs`, which name a failure without tolerating it.
    """
    guarantee = {**LINEARIZABLE, **DURABLE_VARIANTS}.get(store, DURABLE)
    if store in RESIZABLE:
        guarantee = {**guarantee, "nodes": [3, 4, 5]}
    target = {"like": store, "explore": {"set": None, "guarantees": [guarantee]}}
    return json.dumps({"suite": store, "target": target})


def run_store(store, out):
    """Runs the suite, and returns its summary. Exits if the suite does not reach a verdict."""
    out.mkdir(parents=True, exist_ok=True)
    file = out / f"{store}.yaml"
    file.write_text(suite(store))

    command = [PROGRAM, "run", file, "--seed", "1", "--quiet", "--out", out]
    if (out / "latest").exists():
        command += ["--resume", out / "latest"]

    with subprocess.Popen(command) as process:
        try:
            code = process.wait(LIMIT_MINUTES * 60)
        except subprocess.TimeoutExpired:
            # SIGTERM lets Splitbrain stop its nodes.
            process.terminate()
            sys.exit(f"{store} has no row yet: stopped after {LIMIT_MINUTES} minutes; run this command again")

    if code not in VERDICTS:
        sys.exit(f"{store} gets no row: Splitbrain exited with code {code}")

    # A failure decides the exit code even if the suite was interrupted.
    summary = json.loads((out / "latest/summary.json").read_text())
    if any(gap["cause"] == "interrupted" for gap in summary["plan"].get("gaps", [])):
        sys.exit(f"{store} has no row yet: its suite was interrupted; run this command again")
    return summary


def recognition(finding):
    """Says whether a finding looks like a published bug."""
    issue = finding.get("resembles", {}).get("issue")
    if issue is None:
        return "not recognized"
    if issue.startswith("https://"):
        return f"looks like a [published bug]({issue})"
    return f"looks like our own finding: {issue}"


def findings(runs):
    """Returns a line for each kind of failure, with the tests that showed it. Symptoms that go together share one."""
    tests = {}
    for run in runs:
        if run["result"] == "fail":
            unexcused = [finding for finding in run.get("findings", []) if "excuse" not in finding]
            for finding in unexcused:
                # The inner dictionary is a set that keeps the tests in order.
                tests.setdefault((finding["symptom"], recognition(finding)), {})[run["name"]] = None

    symptoms = {}
    for (symptom, known), names in sorted(tests.items()):
        symptoms.setdefault((tuple(names), known), []).append(f"`{symptom}`")

    return [f"{', '.join(found)} in {listed(names)} ({known})" for (names, known), found in symptoms.items()]


def listed(names: tuple[str, ...]) -> str:
    """Names the first tests, and counts the others."""
    others = len(names) - NAMED_TESTS_MAX
    return ", ".join(names[:NAMED_TESTS_MAX]) + (f" and {others} more" if others > 0 else "")


def gaps(runs):
    """Returns a line for each thing that the suite did not establish."""
    if any(run["name"] == "nothing-breaks" and run["result"] != "pass" for run in runs):
        return ["the baseline did not pass, so no fault was tested"]

    undecided = [run["name"] for run in runs if run["result"] not in ("pass", "fail")]
    lines = [f"undecided: {', '.join(undecided)}"] if undecided else []
    if all(run["name"] != "power-failure" for run in runs):
        lines.append("power failures not tested")
    return lines


def row(store, summary):
    runs = summary["runs"]
    name = f"[{store}](stores/{store}.md)"
    if version := re.search(r"\d+(\.\d+)+", runs[0]["target"].get("version", "")):
        name += f" {version.group()}"

    checked = "linearizability" if store in LINEARIZABLE else "lost writes"
    passed = sum(run["result"] == "pass" for run in runs)
    lines = (findings(runs) or ["none"]) + gaps(runs)
    return f"| {name} | {checked} | {passed} of {len(runs)} | {'<br>'.join(lines)} |\n"


def with_row(page, store, line):
    """Returns the page with this row in place of the store's old one."""
    before, rest = page.split(HEADER)
    table = re.match(r"(\|.*\n)*", rest).group()
    rows = {re.search(r"[\w-]+", old).group(): old for old in table.splitlines(keepends=True)}
    rows[store] = line
    return before + HEADER + "".join(rows[name] for name in sorted(rows)) + rest[len(table):]


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    directory, store = sys.argv[1:]
    shipped = sorted({file.parent.name for file in STORES.glob("*/target.yaml")} - {"builtin"})
    if store not in shipped:
        sys.exit(f"`{store}` is not a shipped store; choose one of {', '.join(shipped)}")

    line = row(store, run_store(store, Path(directory) / store))
    print(line, end="")
    PAGE.write_text(with_row(PAGE.read_text(), store, line))


if __name__ == "__main__":
    main()
