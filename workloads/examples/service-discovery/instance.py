"""One instance of a service, which finds the others through etcd: instance.py NAME ADDRESS ETCD"""

import base64
import http.client
import http.server
import json
import os
import sys
import threading
import time
import urllib.request
import uuid

NAME, ADDRESS, ETCD = sys.argv[1:]
MISTAKE = os.environ["MISTAKE"]
# This stands for an address that changes with every start, as a container's does.
INCARNATION = uuid.uuid4().hex[:6]

# The incarnation of each instance that we know of, by name.
view = {}
# The last revision of etcd that the view reflects. None makes us list the keys again.
revision = None
lease = None


def encode(text):
    return base64.b64encode(text.encode()).decode()


def decode(text):
    return base64.b64decode(text).decode()


SERVICES = {"key": encode("services/"), "range_end": encode("services0")}


def post(path, body):
    return urllib.request.urlopen(f"http://{ETCD}/v3/{path}", json.dumps(body).encode(), timeout=1)


def call(path, **body):
    with post(path, body) as response:
        return json.load(response)


def stay_registered():
    global lease
    is_alive = lease is not None and "TTL" in call("lease/keepalive", ID=lease).get("result", {})
    if is_alive or (lease is not None and MISTAKE == "registers-once"):
        return

    granted = call("lease/grant", TTL=3)["ID"]
    call("kv/put", key=encode(f"services/{NAME}"), value=encode(INCARNATION), lease=granted)
    lease = granted


def name_in(entry):
    return decode(entry["key"]).removeprefix("services/")


def follow_changes():
    global view, revision
    if revision is None:
        listing = call("kv/range", **SERVICES)
        view = {name_in(entry): decode(entry["value"]) for entry in listing.get("kvs", [])}
        revision = int(listing["header"]["revision"])

    with post("watch", {"create_request": {**SERVICES, "start_revision": revision + 1}}) as responses:
        for line in responses:
            result = json.loads(line).get("result", {})
            if oldest := result.get("compact_revision"):
                # The changes since our revision are gone, so only a new listing can show what they did.
                revision = int(oldest) - 1 if MISTAKE == "skips-ahead" else None
                return
            for event in result.get("events", []):
                apply(event)


def apply(event):
    global revision
    entry = event["kv"]
    if event.get("type") == "DELETE":
        view.pop(name_in(entry), None)
    else:
        view[name_in(entry)] = decode(entry["value"])
    revision = int(entry["mod_revision"])


def compact():
    """Discards etcd's history, as the Kubernetes API server does every five minutes."""
    written = call("kv/put", key=encode("compacted"), value="")
    call("kv/compaction", revision=written["header"]["revision"])


def repeat(step, interval):
    while True:
        try:
            step()
        except (OSError, ValueError, http.client.HTTPException):
            pass  # etcd is out of reach, or a watch has been quiet. We try again.
        time.sleep(interval)


class Status(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"name": NAME, "incarnation": INCARNATION, "view": dict(view)}).encode())


for step, interval in [(stay_registered, 0.5), (follow_changes, 0.1), (compact, 2)]:
    threading.Thread(target=repeat, args=(step, interval), daemon=True).start()

host, port = ADDRESS.rsplit(":", 1)
http.server.HTTPServer((host, int(port)), Status).serve_forever()
