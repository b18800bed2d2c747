"""A Splitbrain driver for a key-value store.

Splitbrain writes one JSON request per line to standard input, and reads one JSON response per line from
standard output. As written, this driver talks to the built-in store (`splitbrain node`) over HTTP. To test
your own store, replace the methods of `Client`; the rest of the file can stay as it is.
"""
import http.client
import json
import queue
import sys
import threading


class Refused(Exception):
    """The store certainly did not execute the operation, and never will.

    Any other exception, except for a refused connection, makes the outcome unknown. If in doubt, do not
    raise this one: a wrong refusal makes a correct store look broken.
    """


class Client:
    """One client's connection to one node. Never retry an operation."""

    def __init__(self, host, port, timeout):
        self.connection = http.client.HTTPConnection(host, port, timeout=timeout)

    def close(self):
        self.connection.close()

    def read(self, key):
        """Returns the key's value, or None if the key is absent."""
        return self.call("GET", f"/kv/{key}")["value"]

    def write(self, key, value):
        """Sets a key to an integer."""
        self.call("PUT", f"/kv/{key}", {"value": str(value)})

    def compare_and_set(self, key, expect, value):
        """Sets a key if its value is `expect`, where None means absent. Returns whether it did.

        Splitbrain sends this operation only if the suite's target has `can: [compare-and-set]`.
        """
        body = {"expect": None if expect is None else str(expect), "value": str(value)}
        return self.call("POST", f"/compare-and-set/{key}", body)["swapped"]

    def status(self):
        """Returns the node's status. A target asks for it with `status: { driver: status }`.

        The target then points to its fields, as in `leader: /leader`. The names `id`, `ok`, `failed` and
        `unknown` belong to the driver protocol.
        """
        status = self.call("GET", "/status")
        return {"leader": status["leader"], "role": status["role"]}

    def prepare(self):
        """Creates what the operations need, such as a table, if the target has `after: [{ driver: prepare }]`.

        Splitbrain repeats this until it succeeds, so it must be safe to repeat.
        """

    def call(self, method, path, body=None):
        self.connection.request(method, path, json.dumps(body))
        response = json.loads(self.connection.getresponse().read())
        if "error" in response:
            raise (Refused if response["definite"] else RuntimeError)(response["error"])
        return response


def execute(client, request):
    """Executes one request, and returns the fields of its response."""
    if "read" in request:
        return {"ok": True, "value": client.read(request["read"]["key"])}
    if "write" in request:
        client.write(request["write"]["key"], request["write"]["value"])
        return {"ok": True}
    if "compare-and-set" in request:
        swap = request["compare-and-set"]
        return {"ok": True, "done": client.compare_and_set(swap["key"], swap["expect"], swap["value"])}
    if "status" in request:
        return {"ok": True, **client.status()}
    if "prepare" in request:
        client.prepare()
        return {"ok": True}
    return {"failed": "unsupported"}


def serve(address, requests, output_lock):
    """Executes the requests for one address. Each client has its own addresses, and one request in flight."""
    host, port = address.rsplit(":", 1)
    client = None
    while request := requests.get():
        try:
            client = client or Client(host.strip("[]"), int(port), request["timeout_ms"] / 1000)
            response = execute(client, request)
        except Refused as error:
            response = {"failed": str(error)}
        except Exception as error:
            print(f"{address}: {error!r}", file=sys.stderr)  # Splitbrain saves this in driver.log.
            if isinstance(error, ConnectionRefusedError):
                response = {"failed": "not-sent"}
            else:
                response = {"unknown": f"{type(error).__name__}: {error}"}  # Reports quote this.
            # A late response must not be mistaken for the next one.
            if client:
                client.close()
            client = None

        with output_lock:
            print(json.dumps({"id": request["id"], **response}), flush=True)


def main():
    output_lock = threading.Lock()
    queues = {}
    for request in map(json.loads, sys.stdin):
        address = request["node"]
        if address not in queues:
            queues[address] = queue.SimpleQueue()
            threading.Thread(target=serve, args=(address, queues[address], output_lock), daemon=True).start()
        queues[address].put(request)


if __name__ == "__main__":
    main()
