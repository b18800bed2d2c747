#!/usr/bin/env python3
"""Enqueues ten jobs a second until it is stopped, and lists them in the scratch directory."""

import itertools
import os
import time

from jobs import send_invoice

with open(f"{os.environ['SPLITBRAIN_SCRATCH']}/enqueued", "a", buffering=1) as enqueued:
    for number in itertools.count():
        send_invoice.delay(number)
        enqueued.write(f"{number}\n")
        time.sleep(0.1)
