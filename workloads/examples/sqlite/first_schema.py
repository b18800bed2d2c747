#!/usr/bin/env python3
"""Creates the database in the working directory, which is the one that disk faults hit."""

import sqlite3

database = sqlite3.connect("orders.db", isolation_level=None)
database.execute("PRAGMA journal_mode = WAL")
database.execute("CREATE TABLE orders (id TEXT PRIMARY KEY)")
database.close()
