"""A driver for clustered OVSDB. The protocol is that of RFC 7047 and ovsdb-server(7)."""
import json
import socket

import protocol

NOT_LEADER = {"failed": "not leader"}


class Connection:
    def __init__(self, address, seconds):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), seconds)
        self.received = ""

    def close(self):
        self.socket.close()

    def execute(self, operation, parameters):
        key = parameters.get("key")
        match operation:
            case "status":
                return self.status()
            case "read":
                rows = self.select(parameters, named(key))
                if rows is None:
                    return NOT_LEADER
                return {"ok": True, "value": rows[0]["value"] if rows else None}
            case "list":
                rows = self.select(parameters, [])
                if rows is None:
                    return NOT_LEADER
                pairs = sorted((row["name"], row["value"]) for row in rows)
                return {"ok": True, "values": [value for name, value in pairs if name.startswith(parameters["prefix"])]}
            case "write":
                self.transact(delete(key), insert(key, parameters["value"]))
                return {"ok": True}
            case "delete":
                return self.delete(key)
            case "compare-and-set":
                return self.compare_and_set(key, parameters["expect"], parameters["value"])
            case "increment":
                return self.increment(key, parameters["by"])
        return {"failed": "unsupported"}

    def status(self):
        database = self.database()
        if not isinstance(database["index"], int) or not isinstance(database["schema"], str):
            return {"failed": "has not joined"}
        return {"ok": True, "leader": database["leader"], "index": database["index"]}

    def select(self, parameters, where):
        """Returns None unless the read is local, or the server leads before and after it."""
        is_local = parameters.get("consistency") == "local"
        if not (is_local or self.leads()):
            return None
        rows = self.transact(select(where))[0]["rows"]
        return rows if is_local or self.leads() else None

    # A transaction that changes nothing is a read, and so may be stale at a follower.

    def delete(self, key):
        has_deleted = self.transact(delete(key))[0]["count"] > 0
        return {"ok": True} if has_deleted else {"failed": "absent"}

    def compare_and_set(self, key, expect, value):
        has_led = self.leads()
        if self.transact(require(key, expect), delete(key), insert(key, value)):
            return {"ok": True, "done": True}
        return {"ok": True, "done": False} if has_led and self.leads() else NOT_LEADER

    def increment(self, key, by):
        mutate = {"op": "mutate", "table": "pairs", "where": named(key), "mutations": [["value", "+=", by]]}
        rows = self.transact(mutate, select(named(key)))[1]["rows"]
        if rows:
            return {"ok": True, "value": rows[0]["value"]}
        if self.transact(require(key, None), insert(key, by)):
            return {"ok": True, "value": by}
        return {"failed": "created meanwhile"}

    def leads(self):
        database = self.database()
        return database["leader"] and database["connected"]

    def database(self):
        columns = ["leader", "connected", "index", "schema"]
        query = {"op": "select", "table": "Database", "where": named("splitbrain"), "columns": columns}
        return self.call(["_Server", query])[0]["rows"][0]

    def transact(self, *operations):
        """Returns the results, or None if a `require` did not hold. Raises an exception for other errors."""
        results = self.call(["splitbrain", *operations])
        error = next((result for result in results if result and "error" in result), None)
        if error and error["error"] != "timed out":
            raise OSError(error["error"])
        return None if error else results

    def call(self, parameters):
        self.send({"id": 0, "method": "transact", "params": parameters})
        while (message := self.receive()).get("method") == "echo":
            self.send({"id": message["id"], "result": message["params"], "error": None})
        if message.get("error"):
            raise OSError(json.dumps(message["error"]))
        return message["result"]

    def send(self, message):
        self.socket.sendall(json.dumps(message).encode())

    def receive(self):
        # Messages have no delimiter.
        while True:
            try:
                message, end = json.JSONDecoder().raw_decode(self.received)
                self.received = self.received[end:]
                return message
            except json.JSONDecodeError:
                data = self.socket.recv(1 << 20)
                if not data:
                    raise OSError("connection closed") from None
                self.received += data.decode()


def named(key):
    return [["name", "==", key]]


def select(where):
    return {"op": "select", "table": "pairs", "where": where, "columns": ["name", "value"]}


def delete(key):
    return {"op": "delete", "table": "pairs", "where": named(key)}


def insert(key, value):
    return {"op": "insert", "table": "pairs", "row": {"name": key, "value": value}}


def require(key, value):
    rows = [] if value is None else [{"value": value}]
    condition = {"where": named(key), "columns": ["value"], "until": "==", "rows": rows}
    return {"op": "wait", "table": "pairs", "timeout": 0, **condition}


protocol.serve(Connection)
