"""A driver for toy_store.py that passes the store's answers on unchanged."""

import http.client
import json
import sys

connections = {}
for request in map(json.loads, sys.stdin):
    kind = next(name for name in request if name not in ("id", "node", "timeout_ms"))
    parameters = request[kind]
    parameters.setdefault("key", parameters.get("prefix"))
    if request["node"] not in connections:
        connections[request["node"]] = http.client.HTTPConnection(request["node"], timeout=2)
    connection = connections[request["node"]]
    try:
        connection.request("POST", "/" + kind, json.dumps(parameters))
        response = connection.getresponse()
        body = json.loads(response.read())
        answer = {200: {"ok": True, **body}, 404: {"ok": True, "value": None}}.get(response.status)
        answer = answer or {"unknown": body["error"]}
    except json.JSONDecodeError as error:
        answer = {"malformed": error.doc}
    except (OSError, http.client.HTTPException):
        connection.close()
        answer = {"unknown": "disconnected"}
    print(json.dumps({"id": request["id"], **answer}), flush=True)
