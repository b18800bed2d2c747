"""A driver for locks and guarded resources: etcd, by the JSON gateway of its v3 API.

    l0 = c3                          under a lease; the revision that made args is the fencing token
    g0 = 00000000000000000412/7      written under token 412
"""
import base64, http.client, json, queue, sys, threading

output = threading.Lock()
DEFINITE = ("etcdserver: too many requests", "etcdserver: requested lease not found")


class Refused(Exception):
    """The request certainly had no effect."""


def b64(text):
    return base64.b64encode(text.encode()).decode()


def text(kv):
    return base64.b64decode(kv["value"]).decode()


def ask(connection, path, body):
    connection.request("POST", "/v3/" + path, json.dumps(body))
    answer = json.loads(connection.getresponse().read())
    if error := answer.get("error"):
        if isinstance(error, str) and error in DEFINITE:
            raise Refused(error.split(": ")[-1].replace(" ", "-"))
        raise ValueError(error)
    return answer


def keep_alive(connection, lease):
    """Renews a lease, and returns whether it still existed. etcd omits fields that are zero."""
    kept = ask(connection, "lease/keepalive", {"ID": lease})
    return int(kept["result"].get("TTL", 0)) > 0


def acquire(connection, args):
    # etcd counts whole seconds. A failure here is definite, because the lock was not requested yet.
    try:
        lease = ask(connection, "lease/grant", {"TTL": str(-(-args["ttl_ms"] // 1000))})["ID"]
    except (OSError, http.client.HTTPException, ValueError):
        connection.close()
        raise Refused("no-lease")
    key = b64(args["lock"])
    answer = ask(connection, "kv/txn", {
        "compare": [{"key": key, "target": "CREATE", "result": "EQUAL", "create_revision": "0"}],
        "success": [{"request_put": {"key": key, "value": b64(f"c{args['holder']}"), "lease": lease}}],
        "failure": [{"request_range": {"key": key}}],
    })
    if answer.get("succeeded"):
        return {"done": True, "token": answer["header"]["revision"]}
    held = answer["responses"][0]["response_range"]["kvs"][0]
    if text(held) == f"c{args['holder']}" and not keep_alive(connection, held["lease"]):
        raise ValueError("lease-over")
    return {"done": text(held) == f"c{args['holder']}", "holder": text(held),
            "token": held["create_revision"]}


def renew(connection, args):
    held = ask(connection, "kv/range", {"key": b64(args["lock"])}).get("kvs")
    is_held = held and held[0]["create_revision"] == str(args["token"])
    return {"done": bool(is_held and keep_alive(connection, held[0]["lease"]))}


def release(connection, args):
    key = b64(args["lock"])
    answer = ask(connection, "kv/txn", {
        "compare": [{"key": key, "target": "CREATE", "result": "EQUAL",
                     "create_revision": str(args["token"])}],
        "success": [{"request_delete_range": {"key": key}}],
    })
    return {"done": answer.get("succeeded", False)}


def write_guarded(connection, args):
    # Values are compared bytewise, and a comparison with an absent key is false. The limit sorts after
    # every value written with this token, and before every value written with a greater one.
    key = b64(args["resource"])
    answer = ask(connection, "kv/txn", {
        "compare": [{"key": key, "target": "VALUE", "result": "GREATER",
                     "value": b64(f"{args['token']:020}0")}],
        "failure": [{"request_put": {"key": key, "value": b64(f"{args['token']:020}/{args['value']}")}}],
    })
    return {"done": not answer.get("succeeded", False)}


def read_guarded(connection, args):
    is_local = args.get("consistency") == "local"
    kvs = ask(connection, "kv/range", {"key": b64(args["resource"]), "serializable": is_local})
    return {"value": text(kvs["kvs"][0]).split("/")[1] if "kvs" in kvs else None}


OPERATIONS = {"acquire": acquire, "renew": renew, "release": release,
              "write-guarded": write_guarded, "read-guarded": read_guarded}


def serve(node, seconds, requests):  # one thread per address; each client has one request in flight
    connection = http.client.HTTPConnection(node, timeout=seconds)
    while request := requests.get():
        op = next(name for name in request if name in OPERATIONS)
        try:
            answer = {"ok": True, **OPERATIONS[op](connection, request[op])}
        except Refused as error:
            answer = {"failed": str(error)}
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
