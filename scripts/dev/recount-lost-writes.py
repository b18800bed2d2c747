#!/usr/bin/env python3
"""Recounts the lost writes of recorded runs from their histories alone, and compares the numbers with
those of the reports. It shares no code with Splitbrain.

An acknowledged write is certainly lost in two cases:
- No final read of a set has its element.
- The final read of its key has no value, or one whose write was acknowledged before this one began.

Usage: scripts/dev/recount-lost-writes.py DIRECTORY...     the --out of earlier runs, such as runs
Exit 1 if a report has a different number.
"""

import gzip
import json
import sys
from pathlib import Path


def operations(path):
    """Pairs of an invocation and its completion; the latter is None if there was no answer."""
    is_open, pairs = {}, []
    with gzip.open(path, "rt") if path.suffix == ".gz" else open(path) as lines:
        for event in map(json.loads, lines):
            if "invoke" in event:
                is_open[event["client"]] = event
            elif "client" in event:
                pairs.append((is_open.pop(event["client"]), event))
    return pairs + [(invoked, None) for invoked in is_open.values()]


def final(pairs, kind):
    """The operations of a kind that read the final state, and their answers. Those that ask one node are not
    about the store as a whole."""
    for invoked, completed in pairs:
        asked = invoked["invoke"].get(kind) if invoked.get("final") else None
        if asked and asked.get("consistency") != "local" and completed and "ok" in completed:
            yield asked, completed["ok"]


def lost_writes(pairs):
    """How many acknowledged writes are lost; None if the final reads cannot tell."""
    writes = [(it["invoke"]["write"], it, end) for it, end in pairs if "write" in it["invoke"]]
    acknowledged = [it for it in writes if it[2] and it[2].get("ok") == "written"]
    lists = [answer["listed"] for _, answer in final(pairs, "list")]
    if lists:
        elements = set().union(*lists)
        return sum(write["value"] not in elements for write, _, _ in acknowledged)
    values = {asked["key"]: answer["read"] for asked, answer in final(pairs, "read")}
    # A write whose outcome is unknown can take effect at any later time.
    ended = {(write["key"], write["value"]): end["seq"] for write, _, end in acknowledged}

    def is_lost(write, invoked):
        last = values[write["key"]]
        end = ended.get((write["key"], last))
        return last is None or (end is not None and end < invoked["seq"])

    known = [it for it in acknowledged if it[0]["key"] in values]
    return sum(is_lost(write, invoked) for write, invoked, _ in known) if values else None


def main():
    runs = differ = total = 0
    for summary in sorted(file for out in sys.argv[1:] for file in Path(out).rglob("summary.json")):
        try:
            recorded = json.loads(summary.read_text())["runs"]
        except ValueError as error:
            print(f"{summary}: {error}", file=sys.stderr)
            continue
        for run in recorded:
            histories = sorted((summary.parent / run["directory"]).glob("history.jsonl*"))
            # Other workloads have other rules.
            if not histories or not run["workload"].startswith(("register", "set")):
                continue
            try:
                counted = lost_writes(operations(histories[0]))
            except (EOFError, ValueError) as error:
                print(f"{histories[0]}: {error}", file=sys.stderr)
                continue
            if counted is None:
                continue
            # Others count what was read and is gone, too.
            judgements = [it for it in run["judgements"] if it["checker"] == "lost-write"]
            reported = sum(it.get("found", {}).get("lost-write", 0) for it in judgements)
            runs, total = runs + 1, total + counted
            if counted != reported:
                differ += 1
                print(f"{summary.parent / run['directory']}: reported {reported}, counted {counted}")
    print(f"{runs} runs, {total} lost writes, {differ} runs with another number in the report")
    return 1 if differ or not runs else 0


if __name__ == "__main__":
    sys.exit(main())
