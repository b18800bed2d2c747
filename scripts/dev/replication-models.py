#!/usr/bin/env python3
"""Regenerates the table in node/README.md from runs of the built-in store.

Usage: scripts/dev/replication-models.py [SEED]      (about three minutes; use an idle machine)
SPLITBRAIN=FILE uses that binary instead of building one.

Every model gets the same three runs. The cells come from their summary.json and history.jsonl.
"""
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "node/README.md"

# The column, the profile, the guarantee, and the node that the faults hit.
MODELS = [
    ("one leader, quorum", "raft", "linearizable", "leader"),
    ("one leader, asynchronous", "async", "linearizable", "leader"),
    ("many leaders", "multi-leader", "eventual", "n1"),
    ("no leader, 2 of 3", "leaderless", "regular", "n1"),
    ("a leader for each of 4 shards", "sharded", "linearizable", "leader of r0"),
]
REGIONS = {
    "nodes": {"eu": ["n1"], "us": ["n2"], "asia": ["n3"]},
    "round-trip": {"eu-us": "100ms", "eu-asia": "100ms", "us-asia": "100ms"},
}
REGISTERS = {"register": {"keys": 30, "reads": 50, "compare-and-sets": 0}}


def suite():
    """Returns the suite as JSON, which is also YAML."""
    runs = []
    for _, profile, guarantee, victim in MODELS:
        # The partition lasts until the load ends, so that no later write hides what it cost.
        cut = [{"partition": {"isolate": victim, "at": "2s", "for": "6s"}}]
        for name, keys in {
            "regions": {"workload": REGISTERS, "duration": "5s", "regions": REGIONS},
            "registers": {"workload": REGISTERS, "faults": cut},
            "set": {"workload": {"set": {"by-key": True}}, "faults": cut},
        }.items():
            target = {"store": {"profile": profile}}
            runs.append({"name": f"{profile}-{name}", "target": target, "consistency": guarantee, **keys})
    defaults = {"clients": 30, "rate": 60, "duration": "8s", "timeout": "1s"}
    return json.dumps({"suite": "replication-models", "defaults": defaults, "tests": runs})


def write_latency(run):
    (writes,) = (row for row in run["operations"] if row["kind"] == "write")
    return f"{writes['p50'] / 1000:.1f} ms"


def writes_during_partition(run, history, at_victim):
    """Counts the writes sent from 2 s after the cut until 1 s before the heal, which excludes a failover."""
    (fault,) = run["faults"]
    begin, end = fault["in_force"] + 2_000_000, fault["heal_requested"] - 1_000_000
    sent, acknowledged, counted = 0, 0, set()
    for event in map(json.loads, history.read_text().splitlines()):
        if "invoke" in event:
            is_here = (event["node"] in fault["victims"]) == at_victim
            if is_here and "write" in event["invoke"] and begin <= event["us"] < end:
                sent += 1
                counted.add(event["client"])
        elif event.get("client") in counted:
            counted.remove(event["client"])
            acknowledged += "ok" in event
    return f"{acknowledged} of {sent}"


def loss(run, count):
    (counts,) = (one["counts"] for one in run["judgements"] if one["checker"] == "lost-write")
    return f"{counts[count]} of {counts['acknowledged']}" if count in counts else "not counted"


def stale_reads(program, directory):
    """Counts the reads that missed a write which was acknowledged before they began."""
    command = [program, "check", directory, "--consistency", "regular"]
    report = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    line = re.search(r"\n  regular +(?:pass|fail) +(.*?)counted: reads (\d+)", report, re.DOTALL)
    assert line, f"the level regular is undecided:\n{report}"
    stale = re.search(r"(\d+) stale read", line[1])
    return f"{stale[1] if stale else 0} of {line[2]}"


def agreement(run):
    after = run["convergence"]["after"]["at_most"] if run.get("convergence") else run["settled_after"]
    return f"{after / 1e6:.2f} s"


def column(program, directory, runs, profile):
    regions, registers, elements = (runs[f"{profile}-{name}"] for name in ("regions", "registers", "set"))
    history = directory / registers["directory"] / "history.jsonl"
    return {
        "median write, 100 ms between regions": write_latency(regions),
        "writes that succeed at the node that is cut off": writes_during_partition(registers, history, True),
        "writes that succeed at the other nodes": writes_during_partition(registers, history, False),
        "lost writes, each to its own key": loss(elements, "lost"),
        "lost writes, to shared keys": loss(registers, "lost"),
        "writes discarded in conflicts": loss(registers, "discarded"),
        "stale reads, without a fault, across regions": stale_reads(program, directory / regions["directory"]),
        "stale reads, with the partition": stale_reads(program, directory / registers["directory"]),
        "from the heal until all nodes agree": agreement(registers),
    }


def main():
    seed = sys.argv[1] if len(sys.argv) > 1 else "1"
    program = os.environ.get("SPLITBRAIN")
    if program is None:
        subprocess.run(["cargo", "build", "--quiet", "--locked"], cwd=ROOT, check=True)
        program = ROOT / "target/debug/splitbrain"
    with tempfile.TemporaryDirectory() as out:
        command = [program, "run", "-", "--seed", seed, "--out", out, "--keep-data", "--quiet"]
        # The exit code is 1, because asynchronous replication loses writes.
        report = subprocess.run(command, input=suite(), text=True, stdout=subprocess.PIPE, check=False).stdout
        directory = Path(out) / "latest"
        summary = json.loads((directory / "summary.json").read_text())
        for run in summary["runs"]:
            if run["result"] != "pass" and (run["result"], run["target"]["settings"]["profile"]) != ("fail", "async"):
                sys.exit(f"{report}\nerror: the result of {run['name']} is {run['result']}; the page is unchanged")
        runs = {run["name"]: run for run in summary["runs"]}
        columns = [column(program, directory, runs, profile) for _, profile, _, _ in MODELS]

    rows = [["", *(name for name, *_ in MODELS)], ["---"] * (len(MODELS) + 1)]
    rows.append(["profile", *(f"`{profile}`" for _, profile, *_ in MODELS)])
    rows += [[name, *(cells[name] for cells in columns)] for name in columns[0]]
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    table += f"\nSeed {seed}, splitbrain {summary['version']}, {summary['host']['processors']} processors.\n"
    page, found = re.subn(r"(?s)(<!-- generated -->\n).*(<!-- end -->)", rf"\1{table}\2", PAGE.read_text())
    assert found == 1, f"{PAGE} has no markers"
    PAGE.write_text(page)
    print(table)


if __name__ == "__main__":
    main()
