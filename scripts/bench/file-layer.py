#!/usr/bin/env python3
"""Measures etcd's start time and write throughput on the file layers of several Splitbrain programs.

Usage: scripts/bench/file-layer.py ETCD PROGRAM...

The programs take turns, and each figure is a median. Run it on an idle machine; it takes 30 s per program.
"""
import http.client
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

ROUNDS = 25
CLIENTS = 4
SECONDS = 1


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def put(connection):
    connection.request("POST", "/v3/kv/put", '{"key": "a2V5", "value": "%s"}' % ("A" * 400))
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise OSError(body)


def await_first_write(port, etcd):
    while etcd.poll() is None:
        try:
            return put(http.client.HTTPConnection("127.0.0.1", port, timeout=10))
        except OSError:
            time.sleep(0.002)
    sys.exit("etcd did not start")


def count_writes(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    end = time.monotonic() + SECONDS
    writes = 0
    while time.monotonic() < end:
        put(connection)
        writes += 1
    return writes


def measure(etcd, program):
    """Returns the milliseconds until the first write, and the writes per second."""
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        layer = [program, "disk", "--data", f"{directory}/data", "--orders", directory, "--"]
        # The usual election timeout would be most of the start time.
        options = [f"--data-dir={directory}/data/etcd", "--heartbeat-interval=2", "--election-timeout=10"]
        options += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        options += [f"--listen-peer-urls=http://127.0.0.1:{free_port()}"]

        began = time.monotonic()
        process = subprocess.Popen([*layer, etcd, *options], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            await_first_write(port, process)
            start = time.monotonic() - began
            with ThreadPoolExecutor(CLIENTS) as pool:
                return 1000 * start, sum(pool.map(count_writes, [port] * CLIENTS)) / SECONDS
        finally:
            process.kill()
            process.wait()


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    etcd, *programs = sys.argv[1:]

    rounds = [[measure(etcd, program) for program in programs] for _ in range(ROUNDS)]
    for program, results in zip(programs, zip(*rounds)):
        start, rate = map(statistics.median, zip(*results))
        print(f"{start:5.0f} ms to start  {rate:6.0f} writes/s  {program}")


if __name__ == "__main__":
    main()
