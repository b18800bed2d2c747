"""The application in `applications.rs`: a worker that adds 1 to a server's counter, again and again.

usage: tally.py server ADDRESS DIRECTORY
       tally.py worker SERVER ADDRESS FLAW
       tally.py check WORKER
"""

import socket
import socketserver
import sys
import threading
import time
from pathlib import Path


def split(address):
    host, port = address.rsplit(":", 1)
    return host, int(port)


def serve(address, respond):
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                self.wfile.write(f"{respond(line.decode())}\n".encode())

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer(split(address), Handler).serve_forever()


def ask(connection, request):
    connection.sendall(f"{request}\n".encode())
    if not (reply := connection.recv(100)):
        raise ConnectionResetError
    return reply.decode().strip()


def server(address, directory):
    """The counter is the size of a file."""
    tally = Path(directory, "tally").open("ab", buffering=0)

    def respond(request):
        if request.startswith("ADD"):
            tally.write(b"1")
        return tally.tell()

    serve(address, respond)


def worker(server, address, flaw):
    added = 0
    state = {"added": 0, "stored": 0}
    threading.Thread(target=serve, args=(address, lambda _: "{added} {stored}".format(**state))).start()

    while True:
        try:
            with socket.create_connection(split(server), None if flaw == "no-timeout" else 1) as connection:
                # The last addition may have happened, although we saw no reply.
                if flaw != "repeats":
                    added = int(ask(connection, "GET tally"))
                while not time.sleep(0.02):
                    ask(connection, "ADD tally")
                    added += 1
                    state.update(added=added, stored=int(ask(connection, "GET tally")))
        except OSError:
            time.sleep(0.05)


def check(worker):
    connection = socket.create_connection(split(worker))
    first = ask(connection, "state")
    deadline = time.monotonic() + 10
    while (state := ask(connection, "state")) == first or len(set(state.split())) > 1:
        if time.monotonic() > deadline:
            sys.exit("the worker is stuck" if state == first else f"added and stored differ: {state}")
        time.sleep(0.01)


{"server": server, "worker": worker, "check": check}[sys.argv[1]](*sys.argv[2:])
