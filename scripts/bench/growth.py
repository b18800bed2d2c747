#!/usr/bin/env python3
"""Measures how `report` and `validate` grow. Exits with 1 if ten times the input takes over 15 times as long.

Usage: scripts/bench/growth.py PROGRAM
"""

import json
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()
RATIO_MAX = 15
HTTP = {"read": {"GET": "/{key}"}, "write": {"PUT": "/{key}", "body": "{value}"}}


def cpu_seconds(directory: Path, arguments: list[str], code: int) -> float:
    """Returns the least CPU time in five runs."""
    times = []
    for _ in range(5):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        ended = subprocess.run([PROGRAM, *arguments], cwd=directory, capture_output=True, check=False)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        assert ended.returncode == code, ended
        times.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
    return min(times)


def validate(directory: Path, keys: dict[str, object]) -> float:
    target = {"run": "sleep 1", "http": HTTP} | keys
    suite = {"suite": "growth", "target": target, "tests": [{"name": "a", "workload": "set"}]}
    (directory / "suite.yaml").write_text(json.dumps(suite, indent=1))
    return cpu_seconds(directory, ["validate", "suite.yaml"], 0)


def settings(directory: Path, count: int) -> float:
    names = [f"s{number}" for number in range(count)]
    return validate(directory, {"set": dict.fromkeys(names, "1"), "env": {name: f"{{{name}}}" for name in names}})


def patches(directory: Path, count: int) -> float:
    names = [f"s{number}" for number in range(count)]
    when = {name: {"on": {"env": {name: "1"}}} for name in names}
    return validate(directory, {"set": dict.fromkeys(names, "off"), "when": when})


def report(directory: Path, count: int) -> float:
    """Every other test fails."""
    tests = [
        {"name": f"t{number}", "workload": "set", "checks": {"c": {"command": ["true", "false"][number % 2]}}}
        for number in range(count)
    ]
    load = {"clients": 2, "rate": 100, "duration": "1s"}
    suite = {"suite": "growth", "target": {"store": {"nodes": 1}}, "defaults": load, "tests": tests}
    (directory / "suite.yaml").write_text(json.dumps(suite))

    ended = subprocess.run([PROGRAM, "run", "suite.yaml"], cwd=directory, capture_output=True, check=False)
    assert ended.returncode == 1, ended
    return cpu_seconds(directory, ["report", "runs/latest"], 0)


def is_linear(name: str, measure: Callable[[Path, int], float], count: int) -> bool:
    with tempfile.TemporaryDirectory() as directory:
        small = measure(Path(directory), count)
        large = measure(Path(directory), 10 * count)
    print(f"{name:20} {count:4} in {small:.3f} s, {10 * count:5} in {large:.3f} s: {large / small:.1f} times")
    return large / small <= RATIO_MAX


results = [
    is_linear("report, tests", report, 6),
    is_linear("validate, settings", settings, 200),
    is_linear("validate, patches", patches, 50),
]
if not all(results):
    sys.exit("MISSED")
