"""Exchanges numbered datagrams with another node, and checks afterwards which of them arrived.

    datagrams.py send DIRECTORY OWN_ADDRESS OTHER_ADDRESS
    datagrams.py complete|gap|late DIRECTORY
"""

import itertools
import pathlib
import socket
import sys
import threading
import time

mode, directory = sys.argv[1], pathlib.Path(sys.argv[2])


def endpoint(address):
    host, port = address.split(":")
    return host, int(port)


def receive(own, other):
    with open(directory / "arrived", "w", buffering=1) as arrived:
        while True:
            data, source = own.recvfrom(99)
            assert source[0] == other[0], source
            if data == b"ping":
                own.sendto(b"pong", source)
            else:
                assert source == other, source
                number, sent = data.split()
                print(int(number), time.monotonic() - float(sent), file=arrived)


def ping(own_host, other):
    """Waits for an answer to a socket whose address and port the kernel has chosen."""
    asker = socket.socket(type=socket.SOCK_DGRAM)
    asker.connect(other)
    assert asker.getsockname()[0] == own_host, asker.getsockname()
    asker.settimeout(0.1)
    while True:
        try:
            asker.send(b"ping")
            return asker.recv(99)
        except (socket.timeout, ConnectionRefusedError):
            time.sleep(0.05)


def send(address, other):
    # Each address of an interface has a local route of its own.
    assert f"|-- {address[0]}\n" in pathlib.Path("/proc/net/fib_trie").read_text()
    own = socket.socket(type=socket.SOCK_DGRAM)
    own.bind(address)
    threading.Thread(target=receive, args=(own, other)).start()
    ping(address[0], other)
    (directory / "answered").touch()
    for number in itertools.count():
        own.sendto(f"{number} {time.monotonic()}".encode(), other)
        time.sleep(0.05)


if mode == "send":
    send(*map(endpoint, sys.argv[3:]))
rows = [line.split() for line in (directory / "arrived").read_text().splitlines()]
missing = int(rows[-1][0]) + 1 - len(rows)
slowest = max(float(seconds) for _, seconds in rows)
print(f"{len(rows)} arrived, {missing} missing, slowest {slowest:.3f} s")
holds = {"complete": missing == 0, "gap": missing > 0, "late": missing == 0 and slowest >= 0.3}
sys.exit(0 if holds[mode] else 1)
