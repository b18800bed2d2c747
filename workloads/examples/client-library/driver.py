"""A driver that uses redis-py as an application would, so that the history shows what the library does."""

import functools
import json
import sys
import threading

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

OPTIONS = {"retry": Retry(NoBackoff(), retries=0)} if sys.argv[1] == "none" else {}

output = threading.Lock()


@functools.cache
def client(address):
    host, port = address.rsplit(":", 1)
    return redis.Redis(host, int(port), **OPTIONS)


def execute(request):
    database = client(request["node"])
    if read := request.get("read"):
        value = database.get(read["key"])
        return {"ok": True, "value": None if value is None else int(value)}
    if write := request.get("write"):
        database.set(write["key"], write["value"])
        return {"ok": True}
    if increment := request.get("increment"):
        return {"ok": True, "value": database.incrby(increment["key"], increment["by"])}
    return {"failed": "unsupported"}


def respond(request):
    try:
        response = execute(request)
    except redis.RedisError as error:
        response = {"unknown": f"{type(error).__name__}: {error}"}
    with output:
        print(json.dumps({"id": request["id"], **response}), flush=True)


for line in sys.stdin:
    threading.Thread(target=respond, args=(json.loads(line),), daemon=True).start()
