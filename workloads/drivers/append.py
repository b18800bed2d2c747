"""A driver for lists and transactions: the built-in store, by its HTTP API (docs/guides/drivers.md)."""
import http.client, json, queue, sys, threading

output = threading.Lock()

def step(step):  # {"append": ["x", 5]} or {"read-list": "x"}
    (kind, args), = step.items()
    if kind == "append":
        return {"append": {"key": args[0], "value": str(args[1])}}
    return {"get": {"key": args}}

def elements(result):  # a list is stored as JSON text, and an empty one as null
    return json.loads(result["value"] or "[]") if "value" in result else None

def execute(connection, op, args):
    if op == "transaction":
        body = {"compare": [], "success": [step(one) for one in args["then"]], "failure": []}
        method, path = "POST", "/transaction"
    elif op == "append":
        method, path, body = "POST", "/append/" + args["key"], {"value": str(args["value"])}
    elif op != "read-list":
        return {"failed": f"this driver does not support {op}"}
    else:
        consistency = args.get("consistency", "linearizable")
        method, path, body = "GET", f"/kv/{args['key']}?consistency={consistency}", None
    connection.request(method, path, json.dumps(body))
    answer = json.loads(connection.getresponse().read())
    if "error" in answer:
        return {"failed" if answer["definite"] else "unknown": answer["error"]}
    if op == "transaction":
        return {"ok": True, "done": True, "results": [elements(one) for one in answer["results"]]}
    return {"ok": True, "values": elements(answer)} if op == "read-list" else {"ok": True}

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
            answer = {"unknown": f"{type(error).__name__}: {error}"}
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
