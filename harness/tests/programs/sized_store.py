"""A one-node store in memory with a limit on values: sized_store.py HOST:PORT HABIT LIMIT

refuses    responds to a longer value with status 413
truncates  keeps only the start of a longer value
exits      exits when it gets a longer value
numbers    keeps values as integers, which drops their padding

It logs the length of each value that it is sent.
"""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

listen, habit = sys.argv[1:3]
limit = int(sys.argv[3])
values: dict[str, bytes] = {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        if self.path in values:
            return self.reply(200, values[self.path])
        self.reply(404)

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"]))
        os.write(1, b"%d\n" % len(value))

        if len(value) > limit and habit == "refuses":
            return self.reply(413)
        if len(value) > limit and habit == "exits":
            os._exit(1)
        values[self.path] = (value.lstrip(b"0") or b"0") if habit == "numbers" else value[:limit]
        self.reply(200)


host, port = listen.rsplit(":", 1)
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
