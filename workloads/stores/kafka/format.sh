#!/bin/sh
# Prepares the data directory of a node.
set -eu
. "${0%/*}/vars.sh"
cluster=splitbrainsplitbrainsQ
if [ "$KIND" = controller ]; then
    exec sh "$DIR/java.sh" kafka.tools.StorageTool format --cluster-id $cluster --config "$DIR/controller.properties" \
        --feature "eligible.leader.replicas.version=$ELR"
fi
# A broker needs only this file of what the tool writes, which saves the start of a JVM.
mkdir -p "$DATA"
printf 'version=1\ncluster.id=%s\nnode.id=%s\n' $cluster "$ID" >"$DATA/meta.properties"
