"""The driver protocol of docs/guides/drivers.md, with a thread and a connection for each address."""
import json
import queue
import sys
import threading

output = threading.Lock()


def serve(connect):
    """Answers requests until the input ends.

    `connect(address, seconds)` returns a connection with `close()` and `execute(operation, parameters)`,
    which returns the answer. After an exception the outcome is unknown, and the connection is replaced.
    """
    queues = {}
    for request in map(json.loads, sys.stdin):
        address = request["node"]
        if address not in queues:
            queues[address] = queue.SimpleQueue()
            threading.Thread(target=work, args=(connect, queues[address]), daemon=True).start()
        queues[address].put(request)


def work(connect, requests):
    connection = None
    while request := requests.get():
        operation = next(name for name in request if name not in ("id", "node", "timeout_ms"))
        try:
            connection = connection or connect(request["node"], request["timeout_ms"] / 1000)
            answer = connection.execute(operation, request[operation])
        except Exception as error:
            answer = {"unknown": f"{type(error).__name__}: {error}"}
            if connection:
                connection.close()
            connection = None

        with output:
            print(json.dumps({"id": request["id"], **answer}), flush=True)
