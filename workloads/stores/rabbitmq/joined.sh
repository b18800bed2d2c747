#!/bin/sh
# Succeeds when each of the given logs shows that its server has started.
for log; do
    grep -q 'Server startup complete' "$log" || { sleep 0.3; exit 1; }
done
