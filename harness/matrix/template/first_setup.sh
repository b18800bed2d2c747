#!/bin/sh
[ "$ROW" != driver-never-runs ] || sleep 600
touch "$SPLITBRAIN_SCRATCH/keys"
