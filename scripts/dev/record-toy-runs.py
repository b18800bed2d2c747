#!/usr/bin/env python3
"""Turns the runs of the cluster tests into cases for the judge, which then need no cluster.

Usage: mkdir DIRECTORY
       SPLITBRAIN_RECORD_RUNS=DIRECTORY cargo test --test harness -- --include-ignored verdicts::
       scripts/dev/record-toy-runs.py DIRECTORY

A case is one gzip file: the events, an empty line, and the history. Its name ends with the exit code that the
cluster test asserts.
"""
import gzip
import json
import re
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CASES = ROOT / "reports/judge/tests/toy-runs"
# Larger runs would add more to the repository than to the tests.
BYTES_MAX = 20_000


def read(run, name):
    packed = run / f"{name}.gz"
    return gzip.decompress(packed.read_bytes()) if packed.exists() else (run / name).read_bytes()


shutil.rmtree(CASES, ignore_errors=True)
CASES.mkdir()
for run in Path(sys.argv[1]).glob("*.[013]"):
    events = read(run, "events.jsonl")
    setup = json.loads(events.splitlines()[1])["event"]["setup"]
    # The results of these also depend on other directories.
    if setup["purpose"] != "test" or setup.get("alongside"):
        continue

    # The loaded files only describe this machine.
    events = re.sub(rb'(?m)^.*"event":\{"loaded":.*\n', b"", events)
    paths = rb"/tmp/\.tmp\w+|" + re.escape(bytes(ROOT))
    text = re.sub(paths, b".", events + b"\n" + read(run, "history.jsonl"))
    case = gzip.compress(text, mtime=0)
    if len(case) <= BYTES_MAX:
        (CASES / f"{run.name}.gz").write_bytes(case)
