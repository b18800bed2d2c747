"""A stateless key-value node that keeps every value in an object store: node.py LISTEN OBJECT_STORE"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

listen, objects = sys.argv[1:]

class Node(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self, body=None):
        request = Request("http://" + objects + "/kv" + self.path, body, method=self.command)
        try:
            with urlopen(request, timeout=2) as answer:
                self.answer(200, answer.read())
        except HTTPError as error:
            self.answer(404 if error.code == 404 else 503)
        except OSError:
            self.answer(503)

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.answer(200) if self.path == "/ready" else self.forward()

    def do_PUT(self):
        self.forward(self.rfile.read(int(self.headers["Content-Length"])))

    def log_message(self, *_):
        pass

host, port = listen.split(":")
ThreadingHTTPServer((host, int(port)), Node).serve_forever()
