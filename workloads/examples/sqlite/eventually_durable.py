#!/usr/bin/env python3
"""Checks that the database has every order that was committed."""

import os
import sqlite3
import sys

with open(f"{os.environ['SPLITBRAIN_SCRATCH']}/committed") as file:
    committed = set(file.read().split())
stored = {order for (order,) in sqlite3.connect("orders.db").execute("SELECT id FROM orders")}

if lost := committed - stored:
    sys.exit(f"{len(lost)} of {len(committed)} committed orders are lost")
