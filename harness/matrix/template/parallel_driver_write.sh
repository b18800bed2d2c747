#!/bin/sh
[ "$ROW" != driver-never-connects ] || exit 0
"$MATRIX" write >>"$SPLITBRAIN_SCRATCH/keys"

# Only one execution misbehaves, so that the others could hide it.
mkdir "$SPLITBRAIN_SCRATCH/once" 2>/dev/null || exit 0
exec >>"$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"
case $ROW in
  driver-hangs) sleep 600 ;;
  driver-crashes) kill -KILL $$ ;;
  malformed-assertion) head -c 60 failure.jsonl ;;
  assertion-then-hang) cat failure.jsonl && sleep 600 ;;
  assertion-in-daemon) setsid sh -c 'sleep 1; cat failure.jsonl; sleep 600' & ;;
esac
