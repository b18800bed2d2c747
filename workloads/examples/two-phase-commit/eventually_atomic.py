#!/usr/bin/env python3
"""Checks that transfers go on, and that each one ends up in both banks."""

import sys
import time

from coordinator import connect

east, west = connect("EAST"), connect("WEST")


def transfers(bank):
    return {transfer for (transfer,) in bank.execute("SELECT transfer FROM ledger")}


# A transfer may be on its way right now, so we give the ones that we see time to finish.
begun = transfers(east) | transfers(west)
deadline = time.monotonic() + 10
while time.monotonic() < deadline:
    complete = transfers(east) & transfers(west)
    if complete > begun:
        sys.exit(0)
    time.sleep(0.2)

if halves := begun - complete:
    sys.exit(f"{len(halves)} of {len(begun)} transfers reached only one bank")
sys.exit("the coordinator has stopped making transfers")
