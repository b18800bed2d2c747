"""Sends data from n2 to a port of n1 that no description knows, and checks what happened to it.

    data_channel.py run NODE DIRECTORY_OF_N1 HOST
    data_channel.py silent|retransmitted DIRECTORY_OF_N1
"""

import contextlib
import itertools
import pathlib
import socket
import struct
import sys
import time

# Offset of `tcpi_total_retrans` in `struct tcp_info`.
RETRANSMISSIONS = 100


def receive(directory, host):
    server = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    (directory / "address").write_text("%s %d" % server.getsockname()[:2])
    with open(directory / "arrived", "w", buffering=1) as arrived:
        for line in server.accept()[0].makefile():
            print(line.strip(), time.monotonic(), file=arrived)
    time.sleep(600)


def connect(directory):
    while True:
        try:
            host, port = (directory / "address").read_text().split()
            return socket.create_connection((host, int(port)))
        except ConnectionRefusedError:
            (directory / "refused").touch()
        except (OSError, ValueError):
            pass
        time.sleep(0.05)


def send(directory):
    stream = connect(directory)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for number in itertools.count():
        info = stream.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, RETRANSMISSIONS + 4)
        (retransmissions,) = struct.unpack_from("I", info, RETRANSMISSIONS)
        # The receiver is killed first when the run ends.
        with contextlib.suppress(ConnectionError):
            stream.sendall(f"{number} {retransmissions} {time.monotonic()}\n".encode())
        time.sleep(0.01)


mode = sys.argv[1]
if mode == "run":
    node, directory, host = sys.argv[2], pathlib.Path(sys.argv[3]), sys.argv[4]
    receive(directory, host) if node == "n1" else send(directory)
lines = pathlib.Path(sys.argv[2], "arrived").read_text().splitlines()[:-1]
numbers, retransmissions, sent, arrived = zip(*(map(float, line.split()) for line in lines))
slowest = max(end - start for start, end in zip(sent, arrived))
print(f"{len(numbers)} arrived, slowest {slowest:.3f} s, {retransmissions[-1]:.0f} retransmissions")
assert numbers == tuple(range(len(numbers))), "the stream has a gap"
holds = {"silent": slowest >= 1, "retransmitted": retransmissions[-1] >= 5}
sys.exit(0 if holds[mode] else 1)
