"""A node for `compare.py`. n1 probes the network to all others, which echo.

usage: node.py NODE DIRECTORY CLIENT PEER [NODE=ADDRESS,...]

The nodes and `compare.py` exchange values through files in DIRECTORY, which no fault affects.
"""

import json
import os
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

NODE, DIRECTORY, CLIENT, PEER, OTHERS = sys.argv[1:]

# TCP gives up after 3 s in the probes. Each waits twice as long.
GIVE_UP, PATIENCE = 3, 6

# More than a receive window, so that the sender must wait for it to open.
BULK = os.urandom(400_000)

pool = ThreadPoolExecutor(200)


def split(address):
    host, port = address.rsplit(":", 1)
    return host, int(port)


def publish(name, value):
    draft = Path(DIRECTORY, f".{NODE}-{threading.get_ident()}")
    draft.write_text(json.dumps(value))
    draft.replace(Path(DIRECTORY, name))


def published(name, default=None):
    path = Path(DIRECTORY, name)
    return json.loads(path.read_text()) if path.exists() else default


def await_published(name, request=None):
    """Repeats `request` meanwhile, because a trigger sees only the lines after it has begun to wait."""
    while not Path(DIRECTORY, name).exists():
        if request:
            print(request, flush=True)
        time.sleep(0.05)


def outcome(probe):
    try:
        return probe()
    except ConnectionRefusedError:
        return "refused"
    except ConnectionError:
        return "closed"
    except (TimeoutError, socket.timeout) as error:
        # Only a timeout of the kernel has an error number.
        return "timeout" if error.errno else "silent"


def keep_alive(connection):
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, GIVE_UP - 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


def receive(connection):
    return "works" if connection.recv(1) else "closed"


def accept_all(listener):
    while True:
        pool.submit(echo, listener.accept()[0])


def echo(connection):
    with connection:
        request = connection.recv(1)
        connection.sendall(request)
        if request == b"K":
            keep_alive(connection)
            publish(f"keepalive-{NODE}", outcome(lambda: receive(connection)))
        elif request == b"L":
            listener = socket.create_server((connection.getsockname()[0], 0))
            publish(f"port-{NODE}", listener.getsockname())
            accept_all(listener)

        while data := connection.recv(65536):
            connection.sendall(data)


def echo_datagrams(udp):
    while True:
        udp.sendto(*udp.recvfrom(9))


class Peer:
    """The probes of one node. Their connections are opened before the fault."""

    def __init__(self, name, address):
        self.name = name
        self.address = split(address)
        self.idle = self.open(b"E")
        self.impatient = self.open(b"E")
        self.patient = self.open(b"E")
        self.unused = self.open(b"E")
        self.watched = self.open(b"K")
        self.late = self.open(b"L")
        await_published(f"port-{name}")

    def open(self, request):
        connection = socket.create_connection(self.address, 60)
        connection.sendall(request)
        assert connection.recv(1) == request
        return connection

    def connect(self, address=None):
        socket.create_connection(address or self.address, PATIENCE).close()
        return "works"

    def keepalive(self):
        keep_alive(self.idle)
        self.idle.settimeout(PATIENCE)
        return receive(self.idle)

    def far_keepalive(self):
        time.sleep(PATIENCE)
        return published(f"keepalive-{self.name}", "silent")

    def user_timeout(self):
        self.impatient.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, GIVE_UP * 1000)
        self.impatient.settimeout(PATIENCE)
        self.impatient.sendall(b"x")
        return receive(self.impatient)

    def udp(self):
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(GIVE_UP)
            udp.connect(self.address)
            udp.send(b"x")
            return receive(udp)

    def late_port(self):
        return self.connect(tuple(published(f"port-{self.name}")))

    def old_bytes(self):
        return "works" if self.patient.makefile("rb").read(len(BULK)) == BULK else "closed"

    def waiting(self):
        self.unused.settimeout(GIVE_UP)
        return receive(self.unused)

    def under_fault(self):
        pool.submit(self.patient.sendall, BULK)
        return run_all(self.connect, self.keepalive, self.far_keepalive, self.user_timeout, self.udp, self.late_port)

    def after_heal(self):
        return run_all(self.old_bytes, self.connect, self.udp, self.waiting)


def run_all(*probes):
    return list(pool.map(outcome, probes))


def probe():
    await_published("loaded")
    peers = [Peer(*other.split("=")) for other in OTHERS.split(",")]

    await_published("active", "begin the faults")
    during = list(pool.map(Peer.under_fault, peers))

    await_published("healed", "heal the faults")
    afterwards = pool.map(Peer.after_heal, peers)
    publish("results", [first + second for first, second in zip(during, afterwards)])


class Registers(BaseHTTPRequestHandler):
    """The least store that the harness accepts."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        value = {} if self.path == "/status" else published(self.path[1:])
        body = json.dumps({"value": value}).encode()
        self.send_response_only(404 if value is None else 200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self):
        publish(self.path[1:], json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.do_GET()


datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(split(PEER))
pool.submit(echo_datagrams, datagrams)
pool.submit(accept_all, socket.create_server(split(PEER)))
if NODE == "n1":
    threading.Thread(target=probe).start()

# The server would look up its own name, which can take long.
socket.getfqdn = str
server = ThreadingHTTPServer(split(CLIENT), Registers)
print("ready", flush=True)
server.serve_forever()
