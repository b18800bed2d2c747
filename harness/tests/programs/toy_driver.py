"""A driver for toy_store.py that passes the store's answers on unchanged, and follows its redirects."""

import http.client
import json
import sys
import time

connections = {}


def is_up(connection):
    try:
        connection.request("GET", "/status")
        return bool(connection.getresponse().read())
    except (OSError, http.client.HTTPException):
        connection.close()
        return False


def ask(address, kind, parameters):
    if address not in connections:
        connections[address] = http.client.HTTPConnection(address, timeout=2)
    connection = connections[address]
    try:
        connection.request("POST", "/" + kind, json.dumps(parameters))
        response = connection.getresponse()
        body = json.loads(response.read())
        if "leader" in body:
            return {"failed": body["leader"]}
        answer = {200: {"ok": True, **body}, 404: {"ok": True, "value": None}}.get(response.status)
        return answer or {"unknown": body["error"]}
    except json.JSONDecodeError as error:
        return {"malformed": error.doc}
    except (OSError, http.client.HTTPException):
        connection.close()
        # With --waits, it ignores `timeout_ms` until the node is back. With --hangs, it does so for good.
        while "--hangs" in sys.argv or ("--waits" in sys.argv and not is_up(connection)):
            time.sleep(0.1)
        return {"unknown": "disconnected"}


for request in map(json.loads, sys.stdin):
    kind = next(name for name in request if name not in ("id", "node", "nodes", "timeout_ms"))
    parameters = request[kind]
    parameters.setdefault("key", parameters.get("prefix"))
    answer = ask(request["node"], kind, parameters)
    for node in request.get("nodes", []):
        if answer.get("failed") == node["name"]:
            answer = {**ask(node["proxy"], kind, parameters), "by": node["name"]}
    print(json.dumps({"id": request["id"], **answer}), flush=True)
