"""A small multi-leader store for tests, correct unless it is given a flaw.

    gossip_store.py ADDRESS PEER_ADDRESSES DATA_DIRECTORY SECONDS FLAW

Every node accepts writes, and sends all its data to the others every SECONDS. The write with the
later timestamp wins. Each flaw is explained where it is used; convergence.rs has the tests.
"""

import json
import os
import socket
import sys
import threading
import time
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

ADDRESS, PEERS, DATA_DIRECTORY, SECONDS, FLAW = sys.argv[1:]
IS_N3 = "/n3/" in DATA_DIRECTORY
# Maps each key to [timestamp, value].
records = {}
lock = threading.Lock()
unreachable = set()


def merge(others):
    with lock:
        for key, record in others.items():
            # keeps-own: a conflict is never resolved.
            if key not in records or (record > records[key] and FLAW != "keeps-own"):
                records[key] = record


def send_to(peer):
    # resolves-once: a peer's host name keeps the address that it had at the start.
    if FLAW == "resolves-once":
        host, port = peer.split(":")
        peer = f"{socket.gethostbyname(host)}:{port}"
    # isolated: nothing is ever replicated.
    while FLAW != "isolated":
        time.sleep(float(SECONDS))
        with lock:
            body = json.dumps(records)
        try:
            connection = HTTPConnection(peer, timeout=0.5)
            connection.request("POST", "/merge", body)
            connection.getresponse().read()
            unreachable.discard(peer)
        except (OSError, HTTPException):
            unreachable.add(peer)


def visible(prefix):
    with lock:
        data = dict(records)
    # queued: the elements of the set are in a queue, and all nodes agree that it is empty, until no
    # write has come for 6 seconds. This is late, but not wrong.
    latest = max((timestamp for timestamp, _ in data.values()), default=0)
    return {} if FLAW == "queued" and prefix == "s/" and time.time() < latest + 6 else data


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def answer(self, body, status=200):
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", len(text))
        self.end_headers()
        self.wfile.write(text)

    def body(self):
        return self.rfile.read(int(self.headers["Content-Length"])).decode()

    def do_GET(self):
        path, _, query = self.path.partition("?")
        kind, _, key = unquote(path[1:]).partition("/")
        data = visible(key)
        # cached: at n3, an ordinary read of a register returns an absent key for ever.
        if FLAW == "cached" and IS_N3 and kind == "kv" and "local" not in query:
            data = {}
        if kind == "status":
            self.answer({"role": "primary"})
        elif kind == "list":
            self.answer({"values": [data[name][1] for name in sorted(data) if name.startswith(key)]})
        else:
            self.answer({"value": data.get(key, [0, None])[1]})

    def do_PUT(self):
        key, value = unquote(self.path).split("/", 2)[2], self.body()
        is_cut_off = len(unreachable) == len(PEERS.split(","))
        # needs-peers: a node that is cut off refuses writes.
        if FLAW == "needs-peers" and is_cut_off:
            return self.answer({}, 503)
        # full: n3 refuses writes once it has all ten elements of the set.
        if FLAW == "full" and IS_N3 and sum(name.startswith("s/") for name in list(records)) >= 10:
            return self.answer({}, 503)
        # drops: it acknowledges them and stores nothing.
        if not (FLAW == "drops" and is_cut_off):
            with lock:
                records[key] = [time.time(), value]
        self.answer({})

    def do_POST(self):
        merge(json.loads(self.body()))
        self.answer({})

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 64

    def handle_error(self, *_):
        """Ignores connections that a fault has cut."""


os.makedirs(DATA_DIRECTORY, exist_ok=True)
for peer in PEERS.split(","):
    threading.Thread(target=send_to, args=(peer,), daemon=True).start()
host, port = ADDRESS.split(":")
Server((host, int(port)), Handler).serve_forever()
