#!/usr/bin/env python3
"""Writes the results of runs into the table "All runs" on the page of each store.

Usage: scripts/dev/update-store-pages.py DIRECTORY

DIRECTORY has the runs, as try-stores.sh leaves them. Only the rows for which it has runs are replaced, so one
store can be measured alone.
"""
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STORES = ROOT / "workloads/stores"
HEADING = """
## All runs

Generated from runs; [these notes](../../../docs/internals/extending.md#how-the-tables-are-made) explain the columns.

"""


def cells(row):
    return [cell.strip() for cell in row.split("|")[1:-1]]


def generated():
    """Returns the two lines of a table's header, and its rows."""
    summaries = sorted(Path(sys.argv[1]).glob("[0-9]*/summary.json"))
    command = ["cargo", "run", "--quiet", "--package", "splitbrain-reports", "--example", "verdicts", *summaries]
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


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)

    header, rows = generated()
    pages = {}
    for row in rows:
        pages.setdefault(page_of(cells(row)[1].strip("`")), []).append(row)
    pages.pop(None, None)
    for page, rows in pages.items():
        # The store with its version, the suite, the run and its settings.
        update(page, header, rows, lambda row: tuple(cell.strip("`") for cell in cells(row)[:4]))


if __name__ == "__main__":
    main()
