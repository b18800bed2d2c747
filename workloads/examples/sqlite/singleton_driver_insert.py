#!/usr/bin/env python3
"""Commits orders until it is stopped, and lists them in the scratch directory, which no fault touches."""

import os
import sqlite3
import time
import uuid

database = sqlite3.connect("orders.db", isolation_level=None)
database.execute(f"PRAGMA synchronous = {os.environ['SYNCHRONOUS']}")

with open(f"{os.environ['SPLITBRAIN_SCRATCH']}/committed", "a", buffering=1) as committed:
    while True:
        order = str(uuid.uuid4())
        database.execute("INSERT INTO orders VALUES (?)", [order])
        committed.write(f"{order}\n")
        time.sleep(0.01)
