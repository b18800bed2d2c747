#!/bin/sh
# Starts a node. One start of one node fails an assertion during the load.
: >"$ANTITHESIS_SDK_LOCAL_OUTPUT"
if mkdir ../../asserted 2>/dev/null; then
  {
    until [ -d ../../scratch/once ]; do sleep 0.1; done
    cat "$(dirname "$0")/failure.jsonl" >>"$ANTITHESIS_SDK_LOCAL_OUTPUT"
    echo 'has asserted'
  } &
fi
exec "$@"
