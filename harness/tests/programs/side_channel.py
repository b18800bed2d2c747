"""A process beside a node of toy_store.py that talks to n1 in a way of its own, or a driver that does.

    side_channel.py WAY NODE ADDRESS [OWN_ADDRESS]
"""

import http.client
import json
import socket
import sys
import time


def repeat(act):
    while True:
        try:
            act()
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.02)


def ask(connection, path="/status", body=None):
    try:
        connection.request("POST" if body else "GET", path, body and json.dumps(body))
        return json.load(connection.getresponse())
    except OSError:
        connection.close()
        raise


def endpoint(address):
    host, port = address.split(":")
    return host, int(port)


def lasting():
    connection = http.client.HTTPConnection(address)
    repeat(lambda: ask(connection))


def short():
    """Many connections, each open long enough for the harness to find its process."""

    def call():
        connection = http.client.HTTPConnection(address)
        ask(connection)
        time.sleep(0.2)
        connection.close()

    repeat(call)


def instant():
    repeat(lambda: node == "n1" or socket.create_connection(endpoint(address)).close())


def idle():
    """Joins the cluster once, and keeps the connection as a pool would."""
    connection, answers = http.client.HTTPConnection(address), []
    repeat(lambda: answers or answers.extend([ask(connection), open("joined", "w")]))


def udp():
    own = socket.socket(type=socket.SOCK_DGRAM)
    own.bind(endpoint(sys.argv[4]))
    own.settimeout(0.001)
    repeat(lambda: own.recv(9) if node == "n1" else own.sendto(b"ping", endpoint(address)))


def unix():
    own = socket.socket(socket.AF_UNIX)
    # Relative, because the path of a socket must be short.
    if node != "n1":
        repeat(lambda: own.connect("../side-1/socket"))
    own.bind("socket")
    own.listen()
    accepted = []
    repeat(lambda: accepted.append(own.accept()))


def driver():
    """Reads through the address of each request, but writes to the node directly."""
    for request in map(json.loads, sys.stdin):
        kind = "read" if "read" in request else "write"
        to = request["node"] if kind == "read" else address
        try:
            body = ask(http.client.HTTPConnection(to, timeout=0.1), f"/{kind}", request[kind])
            answer = {"ok": True, "value": body.get("value")}
        except OSError as error:
            answer = {"unknown": type(error).__name__}
        print(json.dumps({"id": request["id"], **answer}), flush=True)


way, node, address = sys.argv[1:4]
globals()[way]()
