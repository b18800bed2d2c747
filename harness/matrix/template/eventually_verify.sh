#!/bin/sh
exec "$MATRIX" verify <"$SPLITBRAIN_SCRATCH/keys"
