#!/usr/bin/env python3
"""Checks that every instance comes to know exactly the instances that are running."""

import json
import os
import sys
import time
import urllib.request


def wrong_views():
    addresses = os.environ["SPLITBRAIN_NODES"].split(",")
    statuses = [json.load(urllib.request.urlopen(f"http://{address}", timeout=5)) for address in addresses]
    running = {status["name"]: status["incarnation"] for status in statuses}

    wrong = [status for status in statuses if status["view"] != running]
    return [f"{status['name']} sees {status['view']}, but {running} are running" for status in wrong]


deadline = time.monotonic() + 10
while wrong := wrong_views():
    if time.monotonic() > deadline:
        sys.exit("\n".join(wrong))
    time.sleep(0.2)
