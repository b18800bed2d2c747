#!/usr/bin/env python3
import shop

with shop.connect() as database:
    database.execute("CREATE TABLE venue AS SELECT 0 AS sold")
    database.execute("CREATE TABLE tickets (seat integer PRIMARY KEY, customer text NOT NULL)")
