#!/usr/bin/env python3
import os
import time

import psycopg
from antithesis.assertions import reachable

import shop

try:
    with shop.connect() as database:
        for number in range(100):
            customer = f"customer-{os.environ['SPLITBRAIN_SEED']}-{number}"
            seat = shop.sell(database, customer)
            with shop.RECEIPTS.open("a") as receipts:
                receipts.write(f"{seat} {customer}\n")
            time.sleep(0.05)
except psycopg.OperationalError as error:
    # Faults cause this. The customer gets no ticket, which is annoying but safe.
    reachable("a sale fails", {"error": str(error)})
    time.sleep(0.5)
