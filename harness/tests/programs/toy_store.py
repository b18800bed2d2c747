"""A small key-value store for tests, correct unless it is given flaws.

    toy_store.py NODE CLIENT_ADDRESS PEER_ADDRESS [PEER=ADDRESS...] [--flaw NAME[=ARGUMENT]...]

n1 is the only leader. It appends every write to a file before it answers. The other nodes forward
requests to n1, pull its log, and answer local reads from their own copy. Each flaw is explained
where it is used; support/toy.rs has the description, and verdicts/ has most of the tests.
"""

import argparse
import collections
import concurrent.futures
import http.client
import json
import os
import re
import signal
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

parser = argparse.ArgumentParser()
for name in ("node", "client", "peer"):
    parser.add_argument(name)
parser.add_argument("peers", nargs="*")
parser.add_argument("--flaw", action="append", default=[])
args = parser.parse_args()
FLAWS = dict(flaw.partition("=")[::2] for flaw in args.flaw)
LEADER = dict(peer.split("=") for peer in args.peers).get("n1")
IS_LEADER = args.node == "n1"
# data-directory: keeps the log in {data}, where faults can reach it.
if "data-directory" in FLAWS:
    # needs-data: does not start again once {data} is gone.
    if "needs-data" in FLAWS and os.path.exists("started") and not os.path.exists("data"):
        raise SystemExit("error: the data directory is missing")
    open("started", "w").close()
    os.makedirs("data", exist_ok=True)
    os.chdir("data")
WAS_RESTARTED = os.path.exists("log.jsonl")
if "writes-on-start" in FLAWS:
    with open("pid", "w") as pid:
        json.dump(os.getpid(), pid)
# empty-identity: a crash after this file is created leaves it empty, and no later start can read it.
if "empty-identity" in FLAWS:
    if not os.path.exists("identity"):
        with open("identity", "w") as identity:
            json.dump(args.node, identity)
    with open("identity") as identity:
        json.load(identity)
# needs-seed: n1 starts slowly, and the others exit if it is not up yet.
if "needs-seed" in FLAWS and IS_LEADER:
    time.sleep(0.5)
elif "needs-seed" in FLAWS:
    seed = http.client.HTTPConnection(LEADER, timeout=5)
    seed.request("GET", "/status")
    seed.getresponse()
# needs-leader: n1 accepts no write in its first second, and the others exit if it does not yet.
if "needs-leader" in FLAWS and not IS_LEADER:
    seed = http.client.HTTPConnection(LEADER, timeout=5)
    seed.request("POST", "/write", json.dumps({"key": args.node, "value": "1"}))
    if seed.getresponse().status != 200:
        raise SystemExit("error: the seed has no leader")
STARTED = time.monotonic()
READS = ("read", "list", "read-list")
# The harness checks a description with a few requests before the load. Flaws begin after those.
HEALTHY_WRITES = 12

lock = threading.Lock()
log = []  # [key, value]; the value None deletes the key
values = {}
first_values = {}
recovered = set()  # the keys that have not changed since the restart
requests = collections.Counter()
committed = 0  # the length of the leader's log, as far as this node knows
last_write = 0.0
began = {}
writer = concurrent.futures.ThreadPoolExecutor(1)


def apply(key, value):
    global last_write
    log.append([key, value])
    first_values.setdefault(key, value)
    recovered.discard(key)
    last_write = time.monotonic()
    if value is None:
        values.pop(key, None)
    else:
        values[key] = value


def append(key, value):
    # memory-only=FROM-TO: does not save these entries of its log.
    if len(log) in range(*map(int, FLAWS.get("memory-only", "0-0").split("-"))):
        return
    # Padding keeps a later entry from writing the same page again.
    log_file.write(json.dumps([key, value]).ljust(8192 if "syncs" in FLAWS else 0) + "\n")
    log_file.flush()
    if "syncs" in FLAWS:
        sync_log()


def sync_log():
    """syncs=REACTION: syncs every entry. If that fails, it ignores the error, turns read-only, closes
    its port, hangs, corrupts its heap, or ends with this exit code or signal."""
    try:
        os.fsync(log_file.fileno())
    except OSError as error:
        reaction = FLAWS["syncs"]
        print(f"cannot sync the log: {error}", flush=True)
        if reaction == "ignore":
            return
        if reaction == "corrupt":
            print("realloc(): invalid pointer", file=sys.stderr, flush=True)
            end("SIGABRT")
        if reaction == "hang":
            threading.Event().wait()
        if reaction == "close":
            os.execvp("sleep", ["sleep", "600"])
        if reaction != "read-only":
            end(reaction)
        FLAWS["read-only-after"] = 0
        raise


def rewrite_log():
    """Keeps the log's whole entries. After a failed sync, some of them may only be in the page cache."""
    with open("log.jsonl") as old, open("new.jsonl", "w") as new:
        new.writelines(line for line in old if re.fullmatch(r"\[[^\0]*\] *\n", line))
        new.flush()
        os.fsync(new.fileno())
    os.rename("new.jsonl", "log.jsonl")
    os.fsync(os.open(".", os.O_RDONLY))


def commit(key, value):
    # background-writes: answers without waiting for the log.
    writer.submit(append, key, value) if "background-writes" in FLAWS else append(key, value)
    apply(key, value)


def listed_keys(prefix: str) -> list[str]:
    names = [name for name in sorted(values) if name.startswith(prefix)]
    # hashed-lists: each process lists the keys in an order of its own.
    if "hashed-lists" in FLAWS:
        names.sort(key=hash)
    # unlisted=REGEX: lists omit these keys, although they can be read.
    names = [name for name in names if not re.fullmatch(FLAWS.get("unlisted", ""), name)]
    # stale-first-list: the first list of the workload's set lacks its first element.
    if "stale-first-list" in FLAWS and len(names) > HEALTHY_WRITES:
        del FLAWS["stale-first-list"]
        return names[1:]
    # page=N: a list returns only its first N elements.
    return names[: int(FLAWS.get("page", len(names)))]


def execute(kind, request):
    """Returns the status and the body of a correct answer."""
    key, value = request["key"], request.get("value")
    held = values.get(key)
    if kind == "read":
        return (404, {}) if held is None else (200, {"value": held})
    if kind == "list":
        return 200, {"values": [values[name] for name in listed_keys(key)]}
    if kind == "read-list":
        return 200, {"values": held or []}
    if kind == "compare-and-set":
        swapped = held == request.get("expect")
        if swapped:
            commit(key, value)
        return 200, {"swapped": swapped, "value": held}
    if kind == "increment":
        value = (held or 0) + int(request["by"])
    if kind == "append":
        value = (held or []) + [value]
    commit(key, value)
    return 200, {"value": value} if kind == "increment" else {}


def serve(kind, request):
    """Like `execute`, with the flaws that change answers."""
    is_write = kind not in READS
    requests[kind] += 1
    is_hit = len(log) > HEALTHY_WRITES and requests[kind] % 3 == 0
    # no-reads: has no way to read a single key.
    if "no-reads" in FLAWS and kind == "read":
        return 501, {"error": "not-implemented"}
    # read-only-after=N: refuses every write once the log has N entries.
    # It still answers a compare-and-set that does not match.
    if kind == "compare-and-set" and values.get(request["key"]) != request.get("expect"):
        is_write = False
    if is_write and len(log) >= int(FLAWS.get("read-only-after", 1 << 62)):
        return 503, {"error": "read-only"}
    if is_write and "needs-leader" in FLAWS and time.monotonic() - STARTED < 1:
        return 503, {"error": "no-leader"}
    # read-only-after-restart: refuses every write after the first restart.
    if is_write and "read-only-after-restart" in FLAWS and WAS_RESTARTED:
        return 503, {"error": "read-only"}
    # dead-after-restart=TEXT: answers everything with 503 and TEXT after the first restart.
    if "dead-after-restart" in FLAWS and WAS_RESTARTED:
        return 503, FLAWS["dead-after-restart"]
    # drops-after-restart: acknowledges every write after the first restart, but executes none.
    if is_write and "drops-after-restart" in FLAWS and WAS_RESTARTED:
        return 200, {}
    # drops-rewrites=REGEX: acknowledges a write to one of these keys, but executes only the first.
    if is_write and request["key"] in values and re.fullmatch(FLAWS.get("drops-rewrites", ""), request["key"]):
        held = values[request["key"]]
        return 200, {"swapped": True, "value": held + 1 if kind == "increment" else held}
    # drops-in-audit=KIND: acknowledges this kind of write, but does not execute those of the audit.
    if is_write and FLAWS.get("drops-in-audit") == kind and int(request["value"]) >= 10**9:
        return 200, {"swapped": True, "value": values.get(request["key"])}
    # stuck-after-restart=KIND: refuses this kind of write to an older key until another kind has changed it.
    if kind == FLAWS.get("stuck-after-restart") and request["key"] in recovered:
        return 503, {"error": "not-loaded"}
    # replaces-in-audit: the audit's first append to a list from before the restart replaces that list.
    if kind == "append" and "replaces-in-audit" in FLAWS and request["key"] in recovered:
        if int(request["value"]) >= 10**9:
            values.pop(request["key"])
    # keys-max=N: refuses to create a key once it has N.
    if is_write and request["key"] not in values and len(values) >= int(FLAWS.get("keys-max", 1 << 62)):
        return 503, {"error": "index-full"}
    # outage=FROM-TO: refuses everything between these seconds of the load.
    if "outage" in FLAWS and len(log) > HEALTHY_WRITES:
        start, end = map(float, FLAWS["outage"].split("-"))
        if start <= time.monotonic() - began.setdefault("load", time.monotonic()) < end:
            return 503, {"error": "outage"}
    # slow-start=SECONDS: refuses the load's writes to registers for this long.
    if "slow-start" in FLAWS and is_write and not WAS_RESTARTED and re.match(r"r\d", request["key"]):
        elapsed = time.monotonic() - began.setdefault("writes", time.monotonic())
        if elapsed < float(FLAWS["slow-start"]):
            return 503, {"error": "warming-up"}
    # starve-harness=SECONDS: stops the harness once, as an overloaded machine would.
    if "starve-harness" in FLAWS and is_write and is_hit:
        with open(f"/proc/{os.getppid()}/stat") as stat:
            harness = int(stat.read().rpartition(")")[2].split()[1])
        os.kill(harness, signal.SIGSTOP)
        time.sleep(float(FLAWS.pop("starve-harness")))
        os.kill(harness, signal.SIGCONT)
    status, body = execute(kind, request)
    if "sessions" in FLAWS:
        body["position"] = len(log)
    # absent=TEXT: answers a read of an absent key with 200 and TEXT.
    if "absent" in FLAWS and status == 404:
        return 200, FLAWS["absent"]
    # absent-is-500=TEXT: answers a read of an absent key with 500 and TEXT.
    if "absent-is-500" in FLAWS and status == 404:
        return 500, FLAWS["absent-is-500"]
    # terse: answers with an empty body where the status says enough, and with 409 to a mismatch.
    if "terse" in FLAWS and kind == "compare-and-set":
        return (200, "") if body["swapped"] else (409, body)
    if "terse" in FLAWS and (status == 404 or not body):
        return 200, ""
    # error-field=JSON: every successful answer has a field `error` with this value.
    if "error-field" in FLAWS and status == 200:
        body["error"] = json.loads(FLAWS["error-field"])
    # doubles: returns 7.0 for 7.
    if "doubles" in FLAWS and kind == "read" and status == 200:
        return 200, {"value": float(body["value"])}
    # unsure-writes: executes every third write, but does not confirm it.
    if "unsure-writes" in FLAWS and is_write and is_hit:
        return 500, {"error": "unconfirmed"}
    # stale-reads: every third read returns the first value of its key.
    if "stale-reads" in FLAWS and kind == "read" and is_hit and status == 200:
        return 200, {"value": first_values[request["key"]]}
    # stale-once-in-audit: the first ordinary read of a value that the audit has written over another returns
    # the key's first value instead.
    if "stale-once-in-audit" in FLAWS and kind == "read" and status == 200 and int(body["value"]) >= 10**9:
        first = first_values[request["key"]]
        is_read_back = not request.get("local") and first != body["value"]
        requests["read-back"] += is_read_back
        if is_read_back and requests["read-back"] == 1:
            return 200, {"value": first}
    # answer-KIND=TEXT: every third request of that kind is executed and answered with 200 and TEXT.
    if f"answer-{kind}" in FLAWS and is_hit:
        return 200, FLAWS[f"answer-{kind}"]
    # raw=TEXT: every third read is answered with these bytes, and the connection is closed.
    if "raw" in FLAWS and kind == "read" and is_hit:
        return None, FLAWS["raw"]
    return status, body


def status():
    known = max(committed, len(log))
    body = {"role": "leader" if IS_LEADER else "follower", "applied": len(log), "committed": known}
    body["lag"] = known - len(log)
    # leader-index: names the leader by its number, counting from 0.
    if "leader-index" in FLAWS:
        body["leader"] = 0
    # lingering-lag: reports a lag until a second after its last write.
    if "lingering-lag" in FLAWS and time.monotonic() - last_write < 1:
        body["lag"] = 5
    return body


def ask_leader(path, request):
    connection = http.client.HTTPConnection(LEADER, timeout=2)
    try:
        connection.request("POST", path, json.dumps(request))
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException):
        return 504, {"error": "no-leader"}
    finally:
        connection.close()


def await_position(position):
    while len(log) < position:
        time.sleep(0.005)


def replicate():
    global committed
    may_skip, has_caught_up = "skips-after-catch-up" in FLAWS and WAS_RESTARTED, False
    while True:
        status, text = ask_leader("/pull", {"from": len(log)})
        if status == 200:
            entries = json.loads(text)
            committed = len(log) + len(entries)
            # skips-after-catch-up: a restarted follower misses the first entry after its catch-up.
            if may_skip and has_caught_up and entries:
                entries[0], may_skip = ["skipped", None], False
            has_caught_up = True
            # slow-replica=SECONDS: applies entries that much later.
            time.sleep(float(FLAWS.get("slow-replica", 0)))
            # lazy-replica: applies an entry only when the next one has arrived.
            if "lazy-replica" in FLAWS:
                entries = entries[:-1]
            # stuck-replica: stops applying entries.
            if "stuck-replica" in FLAWS and len(log) > HEALTHY_WRITES:
                entries = []
            # deaf-after-pause: applies nothing from a pause until its next start.
            if "deaf-after-pause" in FLAWS and requests["deaf"]:
                entries = []
            with lock:
                for key, value in entries:
                    commit(key, value)
        time.sleep(0.05)


def end(how):
    os._exit(int(how)) if how.isdigit() else os.kill(os.getpid(), signal.Signals[how])


def panic(message):
    # One write, because a second signal can interrupt `print` in the middle of the line.
    os.write(1, f"panic: {message}\n".encode())
    end("2")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        # broken-after-restart: a restarted node keeps running, but reports an error.
        if "broken-after-restart" in FLAWS and WAS_RESTARTED:
            return self.reply(500, {"error": "no such table"})
        self.reply(200, status())

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        kind = self.path[1:]
        # sessions=waits|ignores: responses have a position, and a session read waits for it or does not.
        if FLAWS.get("sessions") == "waits" and request.get("local") == "session":
            await_position(int(request["seen"]))
        if kind == "pull":
            return self.reply(200, log[request["from"] :])
        # refuse: a follower refuses what it would forward.
        if "refuse" in FLAWS and not IS_LEADER and not request.get("local"):
            return self.reply(503, {"error": "not-leader", "leader": "n1"})
        # refuse-after-restart=REGEX: a restarted node refuses all but local reads of these keys.
        if WAS_RESTARTED and not request.get("local"):
            if re.fullmatch(FLAWS.get("refuse-after-restart", ""), request["key"]):
                return self.reply(503, {"error": "unreadable"})
        # flaky-after-restart: a restarted node serves one ordinary request in eight.
        if "flaky-after-restart" in FLAWS and WAS_RESTARTED and not request.get("local"):
            requests["flaky"] += 1
            if requests["flaky"] % 8:
                return self.reply(503, {"error": "broken-pipe"})
        # hangs-after-pause: once it is resumed, a node lets every write hang until it is restarted.
        if requests["resumed"] and kind == "write":
            time.sleep(3)
            return self.reply(504, {"error": "unknown"})
        # throttles: a follower refuses every other ordinary read.
        if "throttles" in FLAWS and not IS_LEADER and kind == "read" and not request.get("local"):
            requests["throttled", request["key"]] += 1
            if requests["throttled", request["key"]] % 2:
                return self.reply(503, {"error": "slow-down"})
        # hides=REGEX: a follower answers "absent" to an ordinary read of these keys.
        # hides-with=ERROR: it refuses that read instead.
        if "hides" in FLAWS and not IS_LEADER and kind == "read" and not request.get("local"):
            if re.fullmatch(FLAWS["hides"], request["key"]):
                error = FLAWS.get("hides-with")
                return self.reply(503, {"error": error}) if error else self.reply(404, {})
        # short-lists=N: a follower refuses its first N ordinary lists of the workload's set, and omits an
        # element from the later ones.
        if "short-lists" in FLAWS and not IS_LEADER and kind == "list" and not request.get("local"):
            listed = json.loads(ask_leader(self.path, request)[1]).get("values", [])
            if len(listed) > HEALTHY_WRITES:
                requests["short-lists"] += 1
                if requests["short-lists"] <= int(FLAWS["short-lists"]):
                    return self.reply(503, {"error": f"{args.node}-is-busy"})
                return self.reply(200, {"values": listed[1:]})
        # redirect: a follower answers with status 307 and the leader's address.
        if "redirect" in FLAWS and not IS_LEADER and not request.get("local"):
            head = f"HTTP/1.1 307 -\r\nLocation: http://{LEADER}/\r\nContent-Length: 0\r\n\r\n"
            return self.wfile.write(head.encode())
        if not IS_LEADER and not request.get("local"):
            code, body = ask_leader(self.path, request)
            if "sessions" in FLAWS and code == 200:
                await_position(json.loads(body)["position"])
            # late-fallback: a follower uses its own copy once it has waited in vain for the leader.
            if code != 504 or "late-fallback" not in FLAWS:
                return self.reply(code, body)
        with lock:
            answer = serve(kind, request)
        # streams: sends a value as plain text without a length, and pauses after a leading zero.
        if "streams" in FLAWS and kind == "read" and answer[0] == 200:
            self.reply(None, "HTTP/1.0 200 -\r\n\r\n0")
            time.sleep(0.1)
            return self.reply(None, answer[1]["value"])
        self.reply(*answer)

    def reply(self, status, body):
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        if status is None:
            self.close_connection = True
            return self.wfile.write(data)
        self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (status, len(data), data))


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, address):
        host, port = address.split(":")
        super().__init__((host, int(port)), Handler)

    def handle_error(self, *_):
        """Clients that disconnect are part of every test."""


if WAS_RESTARTED:
    if "syncs" in FLAWS:
        rewrite_log()
    # slow-recovery=SECONDS: takes that long to restart.
    time.sleep(float(FLAWS.get("slow-recovery", 0)))
    with open("log.jsonl") as lines:
        for line in lines:
            key, value = json.loads(line)
            # renames-entry=N: recovers the value of that entry under another key.
            apply(key + "x" if FLAWS.get("renames-entry") == str(len(log)) else key, value)
    recovered.update(values)
    print(f"recovered {len(log)} entries", flush=True)
log_file = open("log.jsonl", "a")
# tells-of-restart: a restarted node says so again and again.
if "exits-after-restart" in FLAWS and WAS_RESTARTED:
    raise SystemExit("the log is damaged")
if "tells-of-restart" in FLAWS and WAS_RESTARTED:
    def tell():
        while True:
            print("restarted-before", flush=True)
            time.sleep(0.05)
    threading.Thread(target=tell, daemon=True).start()
# on-stop=END: answers SIGTERM by ending with that exit code, or of that signal.
signal.signal(signal.SIGTERM, lambda *_: end(FLAWS.get("on-stop", "0")))
# rewrites-on-stop: replaces a file in place when it shuts down, so a crash then leaves it unreadable.
if "rewrites-on-stop" in FLAWS:
    def save_and_exit(*_):
        with open("state", "w") as state:
            json.dump(len(log), state)
        end("0")
    signal.signal(signal.SIGTERM, save_and_exit)
    if os.path.exists("state"):
        with open("state") as saved:
            json.load(saved)
# exit-after-pause=END: ends with that exit code half a second after it is resumed.
if "exit-after-pause" in FLAWS:
    signal.signal(signal.SIGCONT, lambda *_: threading.Timer(0.5, end, [FLAWS["exit-after-pause"]]).start())
if "hangs-after-pause" in FLAWS:
    signal.signal(signal.SIGCONT, lambda *_: requests.update(["resumed"]))
if "deaf-after-pause" in FLAWS:
    signal.signal(signal.SIGCONT, lambda *_: requests.update(["deaf"]))
# panic-after-pause: crashes when it is resumed.
if "panic-after-pause" in FLAWS:
    signal.signal(signal.SIGCONT, lambda *_: panic("the lease has expired"))
threading.Thread(target=Server(args.peer).serve_forever if IS_LEADER else replicate, daemon=True).start()
Server(args.client).serve_forever()
