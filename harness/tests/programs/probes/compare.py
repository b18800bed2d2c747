"""Probes one kind of network under faults, and compares the results with TABLE.

usage: compare.py bridge                      (as root of a new network namespace)
       compare.py switch|proxies|compose|kubernetes SPLITBRAIN

`bridge` is the reference: a Linux bridge with nftables rules. The working directory must have `node.py`, and
be writable for the nodes.
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

# What n1 sees of a victim. The last four columns are probed after the heal. `far-keepalive` is what the victim
# sees of n1, and `waiting` is a connection on which n1 never sends. "silent" is no answer and no error; "timeout" is
# ETIMEDOUT from the kernel.
TABLE = """
fault      connect  keepalive  far-keepalive  user-timeout  udp      late-port  old-bytes  reconnect  udp-again  waiting
drop       silent   timeout    timeout        timeout       silent   silent     works      works      works      silent
reject     refused  timeout    timeout        timeout       refused  refused    works      works      works      silent
reset      works    closed     closed         closed        works    works      closed     works      works      closed
kill       refused  closed     silent         closed        refused  refused    closed     works      works      closed
stall      works    silent     silent         silent        silent   works      works      works      works      silent
one-way    silent   timeout    timeout        timeout       silent   silent     works      works      works      silent
pause      works    silent     silent         silent        silent   works      works      works      works      silent
half-open  works    timeout    closed         timeout       works    works      closed     works      works      silent
power      silent   timeout    silent         timeout       silent   silent     closed     works      works      silent
"""

FAULTS = {
    "drop": ("partition", {"isolate": "n2"}),
    "reject": ("partition", {"isolate": "n3", "action": "reject"}),
    "reset": ("reset", {"node": "n4"}),
    "kill": ("kill", {"node": "n5"}),
    "stall": ("partition", {"isolate": "n6", "action": "stall"}),
    "one-way": ("partition", {"isolate": "n7", "direction": "inbound"}),
    "pause": ("pause", {"node": "n8"}),
    "half-open": ("half-open", {"node": "n9"}),
    "power": ("power-failure", {"node": "n9"}),
}

# The faults that a packet filter cannot make. The other networks must still agree on them.
NOT_ON_BRIDGE = ["reset", "stall", "half-open"]

# The kubelet restarts a killed container before the probes end.
NOT_ON_KUBERNETES = [*NOT_ON_BRIDGE, "kill"]

# The rules of each node on the bridge. Like Jepsen's, they filter what arrives.
RULES = {
    1: "ip saddr { 10.0.0.2, 10.0.0.9 } drop; ip saddr 10.0.0.3 tcp flags != syn drop; ip saddr 10.0.0.3 reject;",
    2: "ip saddr 10.0.0.1 drop;",
    3: "ip saddr 10.0.0.1 tcp flags != syn drop; ip saddr 10.0.0.1 reject;",
    7: "ip saddr 10.0.0.1 drop;",
    9: "ip saddr 10.0.0.1 drop;",
}

NODES = range(1, 10)
HERE = Path.cwd()


def faults_of(network):
    missing = {"bridge": NOT_ON_BRIDGE, "kubernetes": NOT_ON_KUBERNETES}.get(network, [])
    # A cluster has at most nine nodes, so two faults take turns on the last one.
    missing = [*missing, "half-open" if network == "bridge" or "POWER_FAILURE" in os.environ else "power"]
    return {name: fault for name, fault in FAULTS.items() if name not in missing}


def known_difference(network, fault, probe):
    """Returns the event with which a run must admit that this cell differs; docs/reference/faults.md lists them."""
    if network != "proxies":
        return None
    if probe in ("udp", "udp-again"):
        return '"dropped-udp"'
    if probe == "late-port":
        return '"unproxied-port"' if network == "proxies" else '"unreachable-port"'
    return '"one-way-cut"' if (fault, probe) == ("one-way", "far-keepalive") else None


def await_condition(is_met, process):
    deadline = time.monotonic() + 300
    while not is_met():
        assert process.poll() is None and time.monotonic() < deadline, "the probes did not finish"
        time.sleep(0.05)


def shell(line):
    subprocess.run(["sh", "-ec", line], check=True)


def start_on_bridge(number):
    others = ",".join(f"n{other}=10.0.0.{other}:7000" for other in NODES[1:])
    command = [sys.executable, "node.py", f"n{number}", HERE, "0.0.0.0:80", "0.0.0.0:7000", others]
    node = subprocess.Popen(["nsenter", f"--net=net{number}", *command], stdout=subprocess.PIPE)
    assert node.stdout.readline()
    return node


def plug_in(number):
    """Gives a node a new network stack, which knows of no connections."""
    # The rate limit would let most rejections go unanswered.
    shell(f"""touch net{number}; unshare --net=net{number} true
        ip link add port{number} up master bridge0 type veth peer name eth0 netns {HERE}/net{number}
        nsenter --net=net{number} sh -ec 'ip address add 10.0.0.{number}/24 dev eth0
            ip link set eth0 address 2:0:0:0:0:{number} up
            ip link set lo up; echo 0 >/proc/sys/net/ipv4/icmp_ratemask'""")


def probe_bridge():
    shell("ip link add bridge0 up type bridge")
    for number in NODES:
        plug_in(number)
    nodes = {number: start_on_bridge(number) for number in NODES}
    Path("loaded").touch()

    assert b"begin the faults\n" in nodes[1].stdout
    for number, rules in RULES.items():
        chain = f"chain input {{ type filter hook input priority 0; ip protocol icmp accept; {rules} }}"
        shell(f"nsenter --net=net{number} nft 'table ip cut {{ {chain}; }}'")
    for number in (5, 9):
        nodes[number].kill()
        nodes[number].wait()
    nodes[8].send_signal(signal.SIGSTOP)
    Path("active").touch()

    assert b"heal the faults\n" in nodes[1].stdout
    shell("ip link delete port9; umount net9")
    plug_in(9)
    nodes[9] = start_on_bridge(9)
    for number in RULES.keys() - {9}:
        shell(f"nsenter --net=net{number} nft delete table ip cut")
    nodes[5] = start_on_bridge(5)
    nodes[8].send_signal(signal.SIGCONT)
    Path("healed").touch()

    await_condition(Path("results").exists, nodes[1])


def write_compose_file():
    """The containers use the Python of this machine, so they need no image of their own."""
    others = ",".join(f"n{other}=n{other}:7000" for other in NODES[1:])
    volumes = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64") if Path(path).exists()]
    shell("mkdir shared; cp node.py shared")
    volumes.append(f"{HERE}/shared:/shared")
    services = {}
    for number in NODES:
        command = f"/usr/bin/python3 /shared/node.py n{number} /shared 0.0.0.0:80 0.0.0.0:7000 {others}"
        services[f"n{number}"] = {"image": "etcd-example", "command": command, "volumes": volumes}

    Path("probes.yaml").write_text(json.dumps({"services": services}))
    return {"compose": "probes.yaml", "containers": list(services), "client-port": 80}


def write_suite(network):
    target = {
        "nodes": len(NODES),
        "status": {"GET": "/status"},
        "timeouts": {"start": "120s"},
        "http": {"read": {"GET": "/key-{key}", "value": "/value"}, "write": {"PUT": "/key-{key}", "body": "{value}"}},
    }
    if network == "compose":
        target |= write_compose_file()
    elif network == "kubernetes":
        pods = {"namespace": "default", "pods": "app=probes", "port": 80, "image": "lab/agent:1"}
        target["kubernetes"] = pods | {"context": os.environ["SPLITBRAIN_TEST_CONTEXT"]}
    else:
        target["run"] = f"python3 {HERE}/node.py {{node}} {HERE} {{client}} {{peer}} {{others.node}}={{others.dial}}"
        target["links"] = "namespaces" if network == "switch" else "proxies"

    schedule = {
        "trigger": {"event": "log-line", "node": "n1", "match": "begin the faults"},
        "until": {"trigger": {"event": "log-line", "node": "n1", "match": "heal the faults"}},
        "at-most": "2m",
    }
    run = {
        "name": "probes",
        "workload": {"register": {"compare-and-sets": 0}},
        "clients": len(NODES),
        "rate": 2,
        "duration": "5m",
        "faults": [{kind: keys | schedule} for kind, keys in faults_of(network).values()],
    }
    Path("suite.yaml").write_text(json.dumps({"suite": "probes", "target": target, "tests": [run]}))


def events():
    return "".join(path.read_text() for path in Path("runs").glob("*-probes/probes/events.jsonl"))


def in_shared(network, line):
    """Runs a command in the nodes' shared directory. A Compose run has its own copy, which only its containers see."""
    if network != "compose":
        return subprocess.run(["sh", "-c", line], capture_output=True)
    in_n1 = 'docker exec --workdir /shared "$(docker ps -qf name=-n1$)" /usr/bin/sh -c "PATH=/usr/bin; $0"'
    return subprocess.run(["sh", "-c", in_n1, line], capture_output=True)


def probe_harness(network, splitbrain):
    write_suite(network)
    harness = subprocess.Popen([splitbrain, "run", "suite.yaml", "--quiet"])
    try:
        await_condition(lambda: '"phase":"load"' in events(), harness)
        in_shared(network, "touch loaded").check_returncode()
        await_condition(lambda: events().count('"step":"in-force"') == len(faults_of(network)), harness)
        in_shared(network, "touch active").check_returncode()
        await_condition(lambda: events().count('"step":"healed"') == len(faults_of(network)), harness)
        in_shared(network, "touch healed").check_returncode()
        await_condition(lambda: in_shared(network, "test -e results").returncode == 0, harness)
        Path("results").write_bytes(in_shared(network, "cat results").stdout)
    finally:
        harness.send_signal(signal.SIGINT)
        harness.wait()


def differences(network):
    (_, *probes), *rows = (line.split() for line in TABLE.strip().splitlines())
    seen = json.loads(Path("results").read_text())
    for (fault, *expected), results in zip(rows, [*seen, seen[-1]], strict=True):
        if fault not in faults_of(network):
            continue
        for probe, wanted, result in zip(probes, expected, results, strict=True):
            event = known_difference(network, fault, probe)
            if result != wanted and not (event and event in events()):
                yield f"{network}, {fault}, {probe}: expected {wanted}, got {result}"


if sys.argv[1] == "bridge":
    probe_bridge()
else:
    probe_harness(*sys.argv[1:])
sys.exit("\n".join(differences(sys.argv[1])) or None)
