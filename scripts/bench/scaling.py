"""Measures how the built-in store scales. Started by scaling.sh.

On one machine, more nodes only share the same processors. So every node gets the same small share of
one processor, as if it were a slow machine: a node that has used its share is stopped until it has
earned more. This needs no control groups, and so no root.

Exits with 1 if a median ratio is below 2.2.
"""

import argparse
import contextlib
import os
import random
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

TARGET = 2.2

# Enough to keep a node busy. A fixed total would slow the small cluster with more connections per node.
CLIENTS_PER_NODE = 96

# The processor time that an idle node can save up, in seconds.
BURST = 0.002

# A stopped node must not look dead.
TIMERS = ["--set=election-timeout=5s", "--set=heartbeat=500ms"]

# Each comparison has an operation, and a small and a large cluster as (name, nodes, switches).
COMPARISONS = [
    (
        "put",
        ("1 shard on 3 nodes", 3, ["--set=shards=1"]),
        ("3 shards on 9 nodes", 9, ["--set=shards=3", "--set=replicas-per-shard=3"]),
    ),
    ("get-local", ("1 replica", 1, []), ("3 replicas", 3, [])),
]


def processor_time(process):
    """Returns the seconds that all threads of a process have run; see clock_getcpuclockid(3)."""
    return time.clock_gettime((~process.pid << 3) | 2)


def limit(nodes, share, load):
    """Holds each node to a share of one processor until the load has ended."""
    credits = {node: BURST for node in nodes}
    used = {node: processor_time(node) for node in nodes}
    stopped = set()
    last = time.monotonic()

    while load.poll() is None:
        time.sleep(0.001)
        now = time.monotonic()
        for node in nodes:
            total = processor_time(node)
            credits[node] = min(BURST, credits[node] + share * (now - last) - (total - used[node]))
            used[node] = total

            if credits[node] < 0 and node not in stopped:
                os.kill(node.pid, signal.SIGSTOP)
                stopped.add(node)
            elif credits[node] >= 0 and node in stopped:
                os.kill(node.pid, signal.SIGCONT)
                stopped.remove(node)
        last = now


@contextlib.contextmanager
def cluster(program, size, switches):
    """Starts a cluster on a private address. Yields its processes and client addresses."""
    ip = f"127.{random.randint(20, 219)}.{random.randint(0, 255)}.{random.randint(20, 219)}"
    numbers = range(1, size + 1)
    nodes = []

    with tempfile.TemporaryDirectory() as directory:
        try:
            for n in numbers:
                peers = [f"--peer=n{m}={ip}:{22000 + m}" for m in numbers if m != n]
                own = [f"--id=n{n}", f"--data-dir={directory}/n{n}"]
                ports = [f"--client-listen={ip}:{21000 + n}", f"--peer-listen={ip}:{22000 + n}"]
                command = [program, *own, *ports, *peers, *TIMERS, *switches]
                nodes.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))

            addresses = [f"{ip}:{21000 + n}" for n in numbers]
            for address in addresses:
                await_service(address)
            yield nodes, addresses
        finally:
            for node in nodes:
                node.kill()
                node.wait()


def await_service(address):
    """Waits until a node can list all keys, which needs a leader in every group."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return urllib.request.urlopen(f"http://{address}/kv?prefix=none", timeout=5).close()
        except OSError as error:
            if time.monotonic() > deadline:
                sys.exit(f"{address} does not serve after 60 s: {error}")
            time.sleep(0.2)


def measure(arguments, operation, size, switches):
    """Returns the operations per second of one cluster, with clients at all its nodes."""
    with cluster(arguments.node, size, switches) as (nodes, addresses):
        command = [arguments.load, "load", "--target=store", f"--operation={operation}"]
        command += [f"--clients={CLIENTS_PER_NODE * size}", f"--seconds={arguments.seconds}", "--warm=2"]
        command += [f"--address={address}" for address in addresses]

        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as load:
            limit(nodes, arguments.percent / 100, load)
            if load.returncode != 0:
                sys.exit("the load has failed")
            return float(load.stdout.read().split()[0])


def main():
    parser = argparse.ArgumentParser(prog="scaling.sh", description=__doc__.splitlines()[0])
    parser.add_argument("node", help=argparse.SUPPRESS)
    parser.add_argument("load", help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=3, help="by default 3")
    parser.add_argument("--seconds", type=float, default=5, help="of each measurement; by default 5")
    parser.add_argument("--percent", type=float, default=4, help="of a processor for each node; by default 4")
    arguments = parser.parse_args()

    print(f"each node has {arguments.percent:g} % of a processor, and {CLIENTS_PER_NODE} clients\n")
    print(f"{'round':6} {'operation':10} {'cluster':20} {'per_s':>8}")
    ratios = {operation: [] for operation, *_ in COMPARISONS}
    for number in range(1, arguments.rounds + 1):
        for operation, *clusters in COMPARISONS:
            rates = []
            for name, size, switches in clusters:
                rates.append(measure(arguments, operation, size, switches))
                print(f"{number:<6} {operation:10} {name:20} {rates[-1]:8.0f}", flush=True)
            ratios[operation].append(rates[1] / rates[0])

    print()
    for operation, small, large in COMPARISONS:
        own = ratios[operation]
        spread = f"{min(own):.2f} to {max(own):.2f}"
        print(f"{operation}, {large[0]} : {small[0]}  {statistics.median(own):.2f} ({spread})")
    return int(any(statistics.median(own) < TARGET for own in ratios.values()))


if __name__ == "__main__":
    sys.exit(main())
