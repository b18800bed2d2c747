#!/usr/bin/env python3
"""Prints how long after its planned time each fault was in force. Exits with 1 if one took over 200 ms.

Usage: harness/tests/kubernetes/fault-timing.py RESULTS...

`harness/tests/kubernetes/run.sh SPLITBRAIN timing` runs five faults on a cluster, and then this script.

A `stop` is left out, because it lasts as long as the store's shutdown.
"""

import json
import sys
from pathlib import Path

delays = []
for results in sys.argv[1:]:
    for run in json.loads(Path(results, "summary.json").read_text())["runs"]:
        for fault in run["faults"]:
            if fault["kind"] != "stop" and fault.get("planned") and fault.get("in_force"):
                delays.append((fault["in_force"] - run["load_began"] - fault["planned"]) / 1000)
                print(f"{delays[-1]:6.0f} ms  {fault['kind']:10} {run['name']}")

sys.exit(max(delays) > 200)
