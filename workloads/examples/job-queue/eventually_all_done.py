#!/usr/bin/env python3
"""Checks that every job that was enqueued gets done."""

import os
import sys
import time

from jobs import database

with open(f"{os.environ['SPLITBRAIN_SCRATCH']}/enqueued") as file:
    enqueued = {int(number) for number in file}

deadline = time.monotonic() + 15
while missing := sorted(enqueued - {int(number) for number in database.smembers("sent")}):
    if time.monotonic() > deadline:
        sys.exit(f"{len(missing)} of {len(enqueued)} jobs were never done: {missing}")
    time.sleep(0.2)
