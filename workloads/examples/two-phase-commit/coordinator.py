"""Moves money from the bank `east` to the bank `west`, with two-phase commit."""

import os
import sys
import time
import uuid
from pathlib import Path

import psycopg


def connect(bank):
    # Without these limits, we would wait forever on a connection that has died silently.
    limits = {"connect_timeout": 2, "keepalives_idle": 1, "keepalives_interval": 1, "tcp_user_timeout": 3000}
    url = f"postgresql://postgres@{os.environ[bank]}/postgres"
    return psycopg.connect(url, password=os.environ["SPLITBRAIN_PASSWORD"], autocommit=True, **limits)


class Decisions:
    """The transfers that we have decided to commit. Any other transfer is rolled back."""

    def __init__(self, path):
        self.log = path.open("a+")
        self.log.seek(0)
        self.committed = set(self.log.read().split())

    def commit(self, transfer):
        if os.environ["DECISIONS"] == "on-disk":
            print(transfer, file=self.log, flush=True)
            os.fsync(self.log.fileno())
        self.committed.add(transfer)


def prepare(bank, transfer, amount):
    bank.execute("BEGIN")
    bank.execute("INSERT INTO ledger VALUES (%s, %s)", [transfer, amount])
    bank.execute(f"PREPARE TRANSACTION '{transfer}'")


def finish(bank, decisions):
    """Ends the bank's prepared transactions, including those that an earlier coordinator left in doubt."""
    for (transfer,) in bank.execute("SELECT gid FROM pg_prepared_xacts").fetchall():
        outcome = "COMMIT" if transfer in decisions.committed else "ROLLBACK"
        bank.execute(f"{outcome} PREPARED '{transfer}'")


def transfer_forever(east, west, decisions):
    while True:
        finish(east, decisions)
        finish(west, decisions)
        time.sleep(0.05)

        transfer = uuid.uuid4().hex
        prepare(east, transfer, -10)
        prepare(west, transfer, 10)
        decisions.commit(transfer)


def main(directory):
    directory.mkdir(exist_ok=True)
    decisions = Decisions(directory / "decisions")
    while True:
        try:
            with connect("EAST") as east, connect("WEST") as west:
                for bank in (east, west):
                    bank.execute("CREATE TABLE IF NOT EXISTS ledger (transfer text PRIMARY KEY, amount integer)")
                print("ready", flush=True)
                transfer_forever(east, west, decisions)
        except psycopg.Error as error:
            print(error, flush=True)
            time.sleep(0.2)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
