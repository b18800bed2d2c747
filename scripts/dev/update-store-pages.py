#!/usr/bin/env python3
"""Writes the results of runs into docs/stores.md and into the page of each store.

Usage: scripts/dev/update-store-pages.py DIRECTORY [STORE...]

It first runs each STORE with its default settings, one run at a time, into DIRECTORY. Earlier results in
that directory count too. Only the rows for which it has runs are replaced, so one store can be measured
alone. Latencies need an idle machine. SPLITBRAIN=FILE names the program.
"""
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STORES = ROOT / "workloads/stores"
PROGRAM = os.environ.get("SPLITBRAIN", ROOT / "target/debug/splitbrain")
# The arguments of `splitbrain run` that test a store's defaults. Any other store gets its main suite.
RUNS = {
    "cassandra": ["cassandra --set reads=one --set writes=one --set timestamps=server --only node-cut-off"],
    "consul": ["consul --set reads=default --only leader-*", "consul --set reads=default --only power-cut"],
    "couchdb": ["couchdb --only canary-*", "couchdb --only s*"],
    "couchdb-cluster": ["couchdb-cluster --set accepted=ok --only node-cut-off-and-wiped"],
    "etcd": ["etcd --set options= --only leader-[kc]*"],
    "galera": ["galera --set sync-wait=0 --only node-cut-off"],
    "kafka": ["kafka --only leader-*", "kafka --only canary-power-lost"],
    "mariadb": ["mariadb --set semi-sync=0 --only primary-cut-off", "mariadb --set semi-sync=0 --only transactions"],
    "mariadb-ring": ["mariadb-ring --only disjoint-rows", "mariadb-ring --only canary-duplicate-keys"],
    "mongodb": ["mongodb", "mongodb-reads --only canary-reads-rolled-back"],
    "mysql": ["mysql", "mysql-isolation --only repeatable-read"],
    "nats": ["nats --set reads=any --only follower-cut-off"],
    "openldap": ["openldap --only provider-*", "openldap --only canary-clock-*"],
    "patroni": ["patroni --set synchronous-mode-strict=false"],
    "postgres": [
        "postgres --set isolation=read-committed --only primary-cut-off",
        "postgres --set isolation=read-committed --only transactions",
    ],
    "redis": ["redis --set appendonly=no --only master-killed", "redis-power --set appendonly=no"],
    "redis-cluster": ["redis-cluster --only canary-master-cut-off", "redis-cluster --only resharding"],
    "valkey": ["valkey --set appendonly=no --only master-killed"],
    "zookeeper": ["zookeeper --set reads=plain --only follower-cut-off"],
}
HEADING = """
## All runs

Generated from runs; [docs/stores.md](../../../docs/stores.md#how-the-tables-are-made) explains the columns.

"""


def cells(row):
    return [cell.strip() for cell in row.split("|")[1:-1]]


def generated(option):
    """Returns the two lines of a table's header, and its rows."""
    command = [PROGRAM, "runs", "--out", sys.argv[1], option]
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    return lines[:2], lines[2:]


def update(page, header, rows, key):
    """Replaces the rows with the same keys in the table with this header. Appends a missing table."""
    text, top = page.read_text(), "\n".join(header) + "\n"
    if top not in text:
        text += HEADING + top
    before, _, rest = text.partition(top)
    old = re.match(r"(\|.*\n)*", rest).group()
    replaced = {key(row) for row in rows}
    kept = [row for row in old.splitlines() if key(row) not in replaced]
    table = "".join(row + "\n" for row in sorted(kept + rows, key=key))
    page.write_text(before + top + table + rest[len(old):])
    print(f"{page.relative_to(ROOT)}: {len(rows)} of {len(kept + rows)} rows are new")


def page_of(suite):
    """Returns the page of the store that ships this suite, or None."""
    pages = (file.parents[1] / "README.md" for file in STORES.glob(f"*/suites/{suite}.yaml"))
    return next((page for page in pages if page.exists()), None)


def linked(row):
    """Links the name of the store to its page."""
    name = cells(row)[0].split()[0]
    page = page_of(name)
    return row.replace(name, f"[{name}](../{page.relative_to(ROOT)})", 1) if page else row


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    for arguments in (line for store in sys.argv[2:] for line in RUNS.get(store, [store])):
        code = subprocess.run([PROGRAM, "run", *arguments.split(), "--quiet", "--out", sys.argv[1]]).returncode
        # 1 is a violation, which is a result.
        if code not in (0, 1):
            print(f"warning: `splitbrain run {arguments}` ended with {code}; its row may be incomplete")
    header, rows = generated("--overview")
    # A suite such as etcd-locks has a target of its own, but is no store.
    rows = [row for row in rows if not cells(row)[0].split()[0].endswith(("-locks", "-election", "-jobs"))]
    store = lambda row: re.search(r"[\w.-]+", row).group()
    update(ROOT / "docs/stores.md", header, [linked(row) for row in rows], store)

    header, rows = generated("--verdicts")
    pages = {}
    for row in rows:
        pages.setdefault(page_of(cells(row)[1].strip("`")), []).append(row)
    pages.pop(None, None)
    for page, rows in pages.items():
        # The store with its version, the suite, the run and its settings.
        update(page, header, rows, lambda row: tuple(cell.strip("`") for cell in cells(row)[:4]))


if __name__ == "__main__":
    main()
