"""A driver for registers: the built-in store, by its HTTP API. docs/guides/drivers.md explains the protocol."""
import http.client, json, queue, sys, threading

output = threading.Lock()

def execute(connection, op, args):
    if op not in ("read", "write", "compare-and-set"):
        return {"failed": "unsupported"}
    method, path, body = {
        "read": ("GET", "/kv/", None),
        "write": ("PUT", "/kv/", {"value": str(args.get("value"))}),
        "compare-and-set": ("POST", "/compare-and-set/",
                            {"expect": args.get("expect") and str(args["expect"]), "value": str(args.get("value"))}),
    }[op]
    connection.request(method, path + args["key"], json.dumps(body))
    answer = json.loads(connection.getresponse().read())
    if "error" in answer:
        return {"failed" if answer["definite"] else "unknown": answer["error"]}
    return {"ok": True, "done": answer.get("swapped", True),
            "value": answer.get("observed" if op == "compare-and-set" else "value")}

def serve(node, seconds, requests):  # one thread per address; each client has one request in flight
    connection = http.client.HTTPConnection(node, timeout=seconds)
    while request := requests.get():
        op = next(name for name in request if name not in ("id", "node", "timeout_ms"))
        try:
            answer = execute(connection, op, request[op])
        except json.JSONDecodeError as error:
            answer = {"malformed": error.doc}
        except (OSError, http.client.HTTPException, ValueError) as error:
            connection.close()
            answer = {"unknown": type(error).__name__}
        with output:
            print(json.dumps({"id": request["id"], **answer}), flush=True)

clients = {}
for request in map(json.loads, sys.stdin):
    node = request["node"]
    if node not in clients:
        clients[node] = queue.SimpleQueue()
        seconds = request["timeout_ms"] / 1000
        threading.Thread(target=serve, args=(node, seconds, clients[node]), daemon=True).start()
    clients[node].put(request)
