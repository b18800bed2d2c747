#!/usr/bin/env python3
"""Measures the CPU time that one request costs Splitbrain, over each transport and through a Python driver.

Usage: scripts/bench/transports.py PROGRAM      after `splitbrain install etcd redis`, on an idle machine

The cost is the difference between a busy run and a nearly idle one, without the store's share. It includes
the client's proxy, and recording and checking the history. HTTP and gRPC go to etcd, RESP goes to Redis, and
the driver template goes to the built-in store. The driver always sends small values.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAM = Path(sys.argv[1]).resolve()
WORKLOADS = Path(__file__).resolve().parents[2] / "workloads"
DRIVER = WORKLOADS / "drivers/register.py"
KEY_AND_VALUE = {"key": "{key:base64}", "value": "{value:base64}"}
READ = {"body": {"key": "{key:base64}"}, "value": "/kvs/0/value:base64"}
ETCD = {
    "package": "etcd",
    "run": "etcd --data-dir {data} --listen-client-urls http://{client} --advertise-client-urls http://{client}",
}
TARGETS: dict[str, dict[str, object]] = {
    "http": {
        **ETCD,
        "http": {"read": {"POST": "/v3/kv/range", **READ}, "write": {"POST": "/v3/kv/put", "body": KEY_AND_VALUE}},
    },
    "grpc": {
        **ETCD,
        "proto": str(WORKLOADS / "examples/etcd-grpc/etcd.proto"),
        "grpc": {"read": {"call": "KV/Range", **READ}, "write": {"call": "KV/Put", "body": KEY_AND_VALUE}},
    },
    "resp": {
        "package": "redis",
        "run": "redis-server --bind {client.host} --port {client.port} --protected-mode no --save ''",
        "resp": {"read": "GET {key}", "write": "SET {key} {value}"},
    },
    "driver": {"like": "store", "driver": f"python3 {DRIVER}"},
}


def own_seconds(harness: int) -> dict[str, float]:
    """Returns the CPU time of the harness and of its driver, by process."""
    seconds = {}
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if process.name == str(harness) or bytes(DRIVER) in (process / "cmdline").read_bytes():
                fields = (process / "stat").read_text().rpartition(")")[2].split()
                seconds[process.name] = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        except OSError:
            continue  # It has exited.
    return seconds


def run(directory: Path, target: dict[str, object], rate: int) -> tuple[int, float]:
    """Returns the number of operations, and their CPU time."""
    workload = {"register": {"compare-and-sets": 0}}
    test = {"name": "load", "workload": workload, "clients": 8, "rate": rate, "duration": "6s"}
    suite = {"suite": "cost", "target": target | {"nodes": 1}, "tests": [test]}
    (directory / "suite.yaml").write_text(json.dumps(suite))

    seconds: dict[str, float] = {}
    with subprocess.Popen([PROGRAM, "run", "suite.yaml"], cwd=directory, stdout=subprocess.DEVNULL) as harness:
        while harness.poll() is None:
            seconds |= own_seconds(harness.pid)
            time.sleep(0.05)
    assert harness.returncode == 0, "the run did not pass"

    kinds = json.loads((directory / "runs/latest/summary.json").read_text())["runs"][0]["operations"]
    return sum(kind["ok"] for kind in kinds), sum(seconds.values())


with tempfile.TemporaryDirectory() as temporary:
    for name, keys in TARGETS.items():
        idle_operations, idle_seconds = run(Path(temporary), keys, 20)
        for size, rate in [("", 1000), ("50000", 250)][: 1 if name == "driver" else 2]:
            sized = keys | {"set": {"value-size": size}} if size else keys
            operations, seconds = run(Path(temporary), sized, rate)
            cost = 1e6 * (seconds - idle_seconds) / (operations - idle_operations)
            print(f"{name:6} {size or 'small':>5} {cost:6.0f} us in each of {operations:,} requests", flush=True)
