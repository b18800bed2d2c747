"""A small sharded key-value store, with two switchable bugs in how it moves keys.

usage: store.py NODE ADDRESS DIRECTORY BUG [NODE=ADDRESS,...]

A key belongs to one of six slots, and a slot to one of three groups. Node n1 is the only replica of
group g1, and so on; further nodes are routers. A node forwards a request for a slot that it does not
own to the last owner that it knows. `POST /move` gives one of a node's slots to the next group.

BUG is `none`, `no-freeze` (the slot accepts writes while it is copied, and they stay behind) or
`stays-frozen` (after a move, the source refuses all writes for good).
"""

import http.client
import json
import os
import sys
import threading
import time
import zlib
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NODE, ADDRESS, DIRECTORY, BUG = sys.argv[1:5]
PEERS = dict(peer.split("=") for peer in sys.argv[5].split(","))
GROUPS, SLOTS, HOPS = 3, 6, 4
COPY_SECONDS = float(os.environ.get("COPY_SECONDS", 1))
ME = int(NODE[1:])
STATE = os.path.join(DIRECTORY, "state.json")

lock, frozen = threading.Lock(), False
# `moves` counts the moves of a slot, so that a repeated handover cannot replace newer data.
slots = [{"owner": slot % GROUPS + 1, "moves": 0, "data": {}} for slot in range(SLOTS)]


def save():
    """Survives a kill of the process, but not a power cut."""
    with open(STATE + ".new", "w") as file:
        json.dump(slots, file)
    os.replace(STATE + ".new", STATE)


def send(node, method, path, body, hops=0):
    connection = http.client.HTTPConnection(PEERS[f"n{node}"], timeout=2)
    try:
        connection.request(method, path, json.dumps(body), {"Hops": str(hops)})
        response = connection.getresponse()
        return response.status, json.load(response)
    except (OSError, ValueError, http.client.HTTPException):
        return 504, {"error": "no answer from the owner"}
    finally:
        connection.close()


def hand_over(index, slot):
    while send(slot["owner"], "PUT", f"/slots/{index}", slot)[0] != 200:
        time.sleep(0.1)


def move():
    global frozen
    with lock:
        index = next((i for i, slot in enumerate(slots) if slot["owner"] == ME), None)
        if frozen or index is None:
            return 503, {"error": "busy"}
        frozen = BUG != "no-freeze"
        copy = {"owner": ME % GROUPS + 1, "moves": slots[index]["moves"] + 1, "data": dict(slots[index]["data"])}
    time.sleep(COPY_SECONDS)  # stands for the time that a large slot takes
    with lock:
        slots[index], frozen = copy, BUG == "stays-frozen"
        save()
    hand_over(index, copy)
    return 200, {}


def serve(method, path, body, hops):
    _, kind, name = (path + "/").split("/", 2)
    name = name.removesuffix("/")
    if kind == "move":
        return move()
    with lock:
        if kind == "status":
            replicas = [{"group": f"g{ME}", "role": "leader"}] if ME <= GROUPS else []
            return 200, {"replicas": replicas, "slots": [i for i, slot in enumerate(slots) if slot["owner"] == ME]}
        if kind == "slots":
            if body["moves"] > slots[int(name)]["moves"]:
                slots[int(name)] = body
                save()
            return 200, {}
        slot = slots[zlib.crc32(name.encode()) % SLOTS]
        if slot["owner"] == ME and kind == "owner":
            return 200, {"group": f"g{ME}"}
        if slot["owner"] != ME and kind == "local" or hops == HOPS:
            return 503, {"error": "not the owner"}
        if slot["owner"] == ME and method == "GET":
            return (200, {"value": slot["data"][name]}) if name in slot["data"] else (404, {})
        if slot["owner"] == ME:
            if frozen:
                return 503, {"error": "frozen"}
            slot["data"][name] = body
            save()
            return 200, {}
    return send(slot["owner"], method, path, body, hops + 1)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        status, answer = serve(self.command, self.path, body, int(self.headers.get("Hops", 0)))
        text = json.dumps(answer).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_PUT = do_POST = do_GET


os.makedirs(DIRECTORY, exist_ok=True)
if os.path.exists(STATE):
    with open(STATE) as file:
        slots = json.load(file)
# A kill may have interrupted a handover.
for index, slot in enumerate(slots):
    if slot["owner"] != ME and slot["moves"] > 0:
        threading.Thread(target=hand_over, args=(index, slot)).start()
host, port = ADDRESS.split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
