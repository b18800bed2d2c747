"""A single node that streams its changes: watch_store.py ADDRESS [forgets-old-watches]

With the flaw, a watch that has been open for a second misses every second change.
"""

import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

HAS_FLAW = "forgets-old-watches" in sys.argv
changed = threading.Condition()
log = open("log.jsonl", "a+", buffering=1)  # noqa: SIM115
log.seek(0)
events: list[dict[str, Any]] = [json.loads(line) for line in log]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path == "/watch":
            self.stream(request["key"], int(request["from"]))
            return

        with changed:
            if self.path == "/write":
                events.append({"revision": len(events) + 1, **request})
                print(json.dumps(events[-1]), file=log)
                changed.notify_all()
            values = [event["value"] for event in events if event["key"] == request.get("key")]

        body = json.dumps({"value": values[-1] if values else None}).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def stream(self, prefix: str, revision: int) -> None:
        self.send_response(200)
        self.end_headers()
        opened = time.monotonic()
        while True:
            new = events[revision - 1 :]
            revision += len(new)
            is_forgotten = HAS_FLAW and time.monotonic() > opened + 1
            shown = [e for e in new if e["key"].startswith(prefix) and not (is_forgotten and e["revision"] % 2)]
            try:
                self.wfile.write(json.dumps({"events": shown}).encode())
            except OSError:
                return
            with changed:
                while len(events) < revision:
                    changed.wait()


host, port = sys.argv[1].rsplit(":", 1)
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
