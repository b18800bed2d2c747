"""A driver that is itself a correct in-memory store: memory_driver.py DELAY_MS FLAW_DIRECTORY

Every operation takes DELAY_MS, or times out if that is too long. A watch never waits for events. A file in FLAW_DIRECTORY turns a flaw on:
with `no-answers` every operation times out, and with `no-events-at-n2` watches at n2 do not get further
writes. The latter needs `redirect: driver`, without which requests lack the names of the nodes.
"""

import json
import os
import sys
import threading

delay, flaws = int(sys.argv[1]) / 1000, sys.argv[2]
values, events, lock = {}, [], threading.Lock()
revisions_hidden_at_n2 = set()

# Small pages make the harness continue its final watches and polls.
PAGE = 20


def has_flaw(name):
    return os.path.exists(os.path.join(flaws, name))


def node_name(request):
    return next(node["name"] for node in request["nodes"] if node["proxy"] == request["node"])


def execute(request):
    if "status" in request:
        return {"ok": True, "leader": "n1"}
    if "read" in request:
        return {"ok": True, "value": values.get(request["read"]["key"])}
    if "write" in request:
        values[request["write"]["key"]] = request["write"]["value"]
        events.append({"revision": len(events) + 1, **request["write"]})
        if has_flaw("no-events-at-n2"):
            revisions_hidden_at_n2.add(len(events))
        return {"ok": True}
    if "watch" in request:
        prefix, start = request["watch"]["prefix"], request["watch"]["from"]
        shown = [e for e in events[start - 1 :] if e["key"].startswith(prefix)]
        if revisions_hidden_at_n2 and node_name(request) == "n2":
            shown = [e for e in shown if e["revision"] not in revisions_hidden_at_n2]
        return {"ok": True, "events": shown[:PAGE]}
    if "send" in request:
        log = values.setdefault(request["send"]["log"], [])
        log.append({"offset": len(log), "value": request["send"]["value"]})
        return {"ok": True, "offset": len(log) - 1}
    if "poll" in request:
        return {"ok": True, "messages": values.get(request["poll"]["log"], [])[request["poll"]["from"] :][:PAGE]}
    prefix = request["list"]["prefix"]
    return {"ok": True, "values": [v for key, v in sorted(values.items()) if key.startswith(prefix)]}


def answer(request, respond):
    with lock:
        print(json.dumps({"id": request["id"], **respond(request)}), flush=True)


for request in map(json.loads, sys.stdin):
    if "status" in request:
        answer(request, execute)
    elif has_flaw("no-answers") or delay > request["timeout_ms"] / 1000:
        timed_out = lambda _: {"unknown": "timeout"}
        threading.Timer(request["timeout_ms"] / 1000, answer, [request, timed_out]).start()
    else:
        threading.Timer(delay, answer, [request, execute]).start()
