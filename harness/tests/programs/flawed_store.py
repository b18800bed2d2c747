"""A store on one node, whose flaws are the words in a file. Without flaws it is correct.

usage: flawed_store.py LISTEN DATA FLAWS_FILE

After a restart, `locked-key` refuses writes to the register r0, `dead` refuses every request, `crash` exits,
`says` exits with the text in the file `words`, and `panic` loses a thread and then refuses every request.
`forgetful` starts without its data. `outside` keeps an encoded log in the working directory. Its status
always claims to lead term 2.
"""

import base64
import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

LISTEN, DATA, FLAWS_FILE = sys.argv[1:]
FLAWS = Path(FLAWS_FILE).read_text().split()
LOG = Path("log") if "outside" in FLAWS else Path(DATA, "log")
ACTIVE = FLAWS if LOG.exists() else []

if "crash" in ACTIVE:
    sys.exit("fatal: cannot open the index")
if "says" in ACTIVE:
    sys.exit(Path(FLAWS_FILE).with_name("words").read_text())
if "panic" in ACTIVE:
    print("thread 'apply' panicked at src/log.rs:7:1:\nno entry 17", file=sys.stderr, flush=True)

values: dict[str, str] = {}
for line in LOG.read_bytes().splitlines() if LOG.exists() and "forgetful" not in FLAWS else []:
    values.update(json.loads(base64.b64decode(line)))

lock = threading.Lock()
os.makedirs(DATA, exist_ok=True)
log = os.open(LOG, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
counter = os.open(Path(DATA, "counter"), os.O_WRONLY | os.O_CREAT | os.O_APPEND)
for directory in DATA, Path(DATA).parent:
    os.fsync(os.open(directory, os.O_RDONLY))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_request(self, code: int | str = "", size: int | str = "") -> None:
        pass

    def respond(self, status: int, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self) -> None:
        if self.path == "/status":
            return self.respond(200, '{"role": "leader", "term": 2}')
        if {"dead", "panic"} & set(ACTIVE):
            return self.respond(503, "the store is closed")
        with lock:
            value = values.get(self.path)
        self.respond(404 if value is None else 200, value or "")

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if {"dead", "panic"} & set(ACTIVE):
            return self.respond(503, "the store is closed")
        if "locked-key" in ACTIVE and self.path.rsplit("/", 1)[1].startswith("r0"):
            return self.respond(409, "the key is locked")

        with lock:
            os.write(log, base64.b64encode(json.dumps({self.path: value}).encode()) + b"\n")
            os.write(counter, b".")
            os.fsync(log)
            values[self.path] = value
        self.respond(200, "")


host, port = LISTEN.rsplit(":", 1)
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
