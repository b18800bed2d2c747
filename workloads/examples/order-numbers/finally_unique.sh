#!/bin/sh
# Exit code 1 is a failed assertion. Exit code 2 leaves the run undecided.
[ -s "$SPLITBRAIN_SCRATCH/orders" ] || { echo "no order was placed" && exit 2; }

twice=$(sort -n "$SPLITBRAIN_SCRATCH/orders" | uniq -d | xargs)
[ -z "$twice" ] || { echo "these order numbers were given out twice: $twice" && exit 1; }
