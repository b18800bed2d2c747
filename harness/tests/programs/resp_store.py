"""One node that speaks the Redis protocol, with keys and locks in memory.

Usage: resp_store.py ADDRESS [FLAW]

shared-lock   grants every fifth request for a lock that is held
vague-error   applies every fifth write, and then reports an error
"""

from __future__ import annotations

import itertools
import socket
import socketserver
import sys
import threading
import time

FLAW = "".join(sys.argv[2:])
values: dict[str, str] = {}
expiries: dict[str, float] = {}
mutex = threading.Lock()
turns = itertools.count(1)


def is_flawed(flaw: str) -> bool:
    return flaw == FLAW and next(turns) % 5 == 0


def bulk(text: str) -> str:
    return f"${len(text)}\r\n{text}"


def execute(name: str, key: str = "", *rest: str) -> str:
    if expiries.get(key, float("inf")) < time.monotonic():
        del values[key], expiries[key]

    if name == "INFO":
        return bulk("# Raft\r\nrole:leader\r\n")
    if name == "GET":
        return bulk(values[key]) if key in values else "$-1"
    if name == "SET" and "NX" not in rest:
        values[key] = rest[0]
        return "-CLUSTERDOWN leadership lost" if is_flawed("vague-error") else "+OK"
    if name == "SET" and key in values and not is_flawed("shared-lock"):
        return "$-1"
    if name in ("RENEW", "RELEASE") and values.get(key) != rest[0]:
        return ":0"
    if name in ("SET", "RENEW"):
        values[key] = rest[0]
        expiries[key] = time.monotonic() + int(rest[-1]) / 1000
        return "+OK" if name == "SET" else ":1"
    if name == "RELEASE":
        del values[key], expiries[key]
        return ":1"
    return f"-ERR unknown command '{name}'"


class Handler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while line := self.rfile.readline():
            words = [self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]
            with mutex:
                reply = execute(*map(bytes.decode, words))
            self.wfile.write(reply.encode() + b"\r\n")


class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6 if sys.argv[1].startswith("[") else socket.AF_INET
    allow_reuse_address = True
    request_queue_size = 64


host, port = sys.argv[1].rsplit(":", 1)
server = Server((host.strip("[]"), int(port)), Handler)
print(server.server_address[1], flush=True)
server.serve_forever()
