"""The ticket shop. It is correct on a single PostgreSQL server."""

import os
from pathlib import Path

import psycopg

# One line for each ticket that a customer has received.
RECEIPTS = Path(os.environ["SPLITBRAIN_SCRATCH"]) / "receipts"


def connect():
    """Connects to whichever node is the primary."""
    return psycopg.connect(
        f"postgresql://postgres@{os.environ['SPLITBRAIN_NODES']}/postgres",
        password=os.environ["SPLITBRAIN_PASSWORD"],
        target_session_attrs="read-write",
        connect_timeout=2,
        autocommit=True,
    )


def sell(database, customer):
    """Sells the best free seat, and returns its number."""
    with database.transaction():
        (seat,) = database.execute("UPDATE venue SET sold = sold + 1 RETURNING sold").fetchone()
        database.execute("INSERT INTO tickets VALUES (%s, %s)", [seat, customer])
    return seat
