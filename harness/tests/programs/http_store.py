"""A one-node store in memory that uses ordinary features of HTTP: http_store.py HOST:PORT [HABIT]...

gzip       compresses every response, whether or not the client asked for that
login      serves only clients that have the cookie from POST /login, and logs each login
cut        after 30 writes, cuts the compressed body of every read short
link       lists 20 values at a time, with a Link header
cursor     lists 20 values at a time, with a cursor in the body
phantom    while the load runs, every other first page has a value that nobody wrote
aborts     aborts every third conditional write with status 409
accepted   acknowledges writes with status 202
tls        serves HTTPS, with the certificate and the key in server.pem
err        after 30 writes, refuses every third with 200 {"Err": ...}
careless   ignores If-Match
hashes     uses a hash of the value as its ETag
shared     gives every key a new ETag at each write
conflicts  refuses an outdated version with a bare 409
tears      stores half of every fifth batch, and responds with status 500
stumbles   stores all or none of every fifth batch, and responds with status 500
unstored   after 30 writes, refuses every third with 200 {"stored": false}
"""

import gzip
import hashlib
import itertools
import json
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, unquote, urlsplit

PAGE = 20

listen, *habits = sys.argv[1:]
values: dict[str, str] = {}
versions: dict[str, str] = {}
writes = itertools.count(1)
swaps = itertools.count(1)
batches = itertools.count(1)
listings = itertools.count()
lock = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, status: int, body: object, **headers: str) -> None:
        data = json.dumps(body).encode()
        if "gzip" in habits:
            data = gzip.compress(data)
            if "cut" in habits and self.command == "GET" and len(values) > 30:
                data = data[:-12]
            headers["Content_Encoding"] = "gzip"

        self.send_response(status)
        for name, value in {"Content_Length": str(len(data)), **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(data)

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        url = urlsplit(self.path)
        route, _, key = unquote(url.path[1:]).partition("/")

        with lock:
            if route == "login":
                print("logged in", flush=True)
                self.reply(200, {}, Set_Cookie="session=1; Path=/")
            elif "login" in habits and self.headers.get("Cookie") != "session=1":
                self.reply(401, {})
            elif route == "list":
                self.list(key, parse_qs(url.query, keep_blank_values=True).get("from"))
            elif route == "batch":
                self.batch(body)
            elif self.command == "PUT":
                self.write(key, body)
            elif key in values:
                self.reply(200, {"value": values[key]}, ETag=versions[key])
            else:
                self.reply(404, {})

    do_GET = do_PUT = do_POST = serve

    def write(self, key: str, value: str) -> None:
        number = next(writes)
        expected = None if "careless" in habits else self.headers.get("If-Match")
        creates = "If-None-Match" in self.headers
        if (expected or creates) and "aborts" in habits and next(swaps) % 3 == 0:
            return self.reply(409, {"message": "aborted"})
        if (expected and expected != versions.get(key)) or (creates and key in values):
            print("refused a write", flush=True)
            return self.reply(409 if expected and "conflicts" in habits else 412, {})

        is_refused = number > 30 and number % 3 == 0
        if is_refused and "err" in habits:
            return self.reply(200, {"Err": "ForwardToLeader"})
        if is_refused and "unstored" in habits:
            return self.reply(200, {"stored": False})

        values[key] = value
        version = hashlib.sha256(value.encode()).hexdigest() if "hashes" in habits else number
        versions[key] = f'"{version}"'
        if "shared" in habits:
            versions.update(dict.fromkeys(versions, versions[key]))
        self.reply(202 if "accepted" in habits else 200, {"stored": True})

    def batch(self, body: str) -> None:
        rows = json.loads(body)["rows"]
        number = next(batches)
        fails = number % 5 == 0 and bool({"tears", "stumbles"} & set(habits))
        if fails and "tears" in habits:
            rows = rows[len(rows) // 2 :]
        elif fails and number % 2 == 0:
            rows = []

        for key, value in rows:
            values[key] = value
            versions[key] = f'"{next(writes)}"'
        self.reply(500 if fails else 200, {})

    def list(self, prefix: str, start: "list[str] | None") -> None:
        if start == [""]:
            return self.reply(400, {"message": "empty cursor"})

        keys = sorted(key for key in values if key.startswith(prefix) and [key] >= (start or []))
        size = PAGE if {"link", "cursor"} & set(habits) else len(keys)
        page = [values[key] for key in keys[:size]]
        following = keys[size] if len(keys) > size else None

        if "phantom" in habits and not start and 25 < len(keys) < 160 and next(listings) % 2 == 0:
            page.insert(0, "987654321")
        if following and "link" in habits:
            link = f"http://{listen}/list/{quote(prefix, safe='')}?from={quote(following, safe='')}"
            return self.reply(200, {"values": page}, Link=f'<{link}>; rel="next"')
        self.reply(200, {"values": page, "next": following})


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_: object) -> None:
        pass


host, port = listen.rsplit(":", 1)
server = Server((host, int(port)), Handler)
if "tls" in habits:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("server.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
print(server.server_port, flush=True)
server.serve_forever()
