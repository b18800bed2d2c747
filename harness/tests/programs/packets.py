"""Sends numbered datagrams from n2 to n1, and checks that some were lost, duplicated and reordered.

    packets.py n1|n2|check DIRECTORY_OF_N1 ADDRESS_OF_N1
"""

import itertools
import pathlib
import socket
import sys
import time

mode, arrived = sys.argv[1], pathlib.Path(sys.argv[2], "arrived")
if mode == "check":
    numbers = [int(line) for line in arrived.read_text().splitlines()[:-1]]
    lost = len(set(range(numbers[0], numbers[-1])) - set(numbers))
    duplicated = len(numbers) - len(set(numbers))
    late = sum(later < earlier for earlier, later in zip(numbers, numbers[1:]))
    print(f"{len(numbers)} arrived, {lost} lost, {duplicated} duplicated, {late} late")
    sys.exit(0 if lost and duplicated and late else 1)

host, port = sys.argv[3].split(":")
own = socket.socket(type=socket.SOCK_DGRAM)
if mode == "n1":
    own.bind((host, int(port)))
    with open(arrived, "wb", buffering=0) as output:
        while True:
            output.write(own.recv(99))
for number in itertools.count():
    own.sendto(b"%d\n" % number, (host, int(port)))
    time.sleep(0.004)
