#!/bin/sh
# Forms the cluster, and moves slots. The first half of the nodes are the masters. Unlike
# `redis-cli --cluster create`, each step can be repeated after a timeout.
set -eu
# shellcheck source=/dev/null
. "$(dirname "$0")/vars.sh"
export REDISCLI_AUTH="$PASSWORD"
masters=$((NODES / 2))

# at ADDRESS COMMAND...: fails if the server answers with an error.
at() {
    server=$1
    shift
    "$PROGRAM-cli" -e -h "${server%:*}" -p "${server#*:}" "$@"
}

# Moves the slot of a key to another master, as "Live reconfiguration" in the specification describes.
move() {
    slot=$(at "$ADDRESS" cluster keyslot "$1")
    # The first line has the ID and the address of the owner, the second those of another master.
    ends=$(at "$ADDRESS" cluster nodes | awk -v slot="$slot" '$3 ~ /master/ {
        sub(/@.*/, "", $2)
        owns = 0
        for (i = 9; i <= NF; i++) if ((n = split($i, range, "-")) && range[1] <= slot + 0 && slot + 0 <= range[n]) owns = 1
        if (owns) source = $1 " " $2; else target = $1 " " $2
    } END { print source; print target }')
    # shellcheck disable=SC2086
    set -- $ends
    at "$4" cluster setslot "$slot" importing "$1"
    at "$2" cluster setslot "$slot" migrating "$3"
    while keys=$(at "$2" cluster getkeysinslot "$slot" 100) && [ -n "$keys" ]; do
        # shellcheck disable=SC2086
        at "$2" migrate "${4%:*}" "${4#*:}" "" 0 5000 auth "$PASSWORD" keys $keys
    done
    # Clients are redirected with ASK meanwhile.
    sleep 0.2
    at "$4" cluster setslot "$slot" node "$3"
    at "$2" cluster setslot "$slot" node "$3"
}

step=$1
shift
case $step in
ping) at "$ADDRESS" ping ;;
meet)
    if [ "$ID" -le $masters ] && at "$ADDRESS" cluster info | grep -q '^cluster_slots_assigned:0'; then
        at "$ADDRESS" cluster info | grep -q '^cluster_my_epoch:[1-9]' || at "$ADDRESS" cluster set-config-epoch "$ID"
        at "$ADDRESS" cluster addslotsrange $(((ID - 1) * 16384 / masters)) $((ID * 16384 / masters - 1))
    fi
    # shellcheck disable=SC2086
    [ "$ID" = 1 ] || at "$ADDRESS" cluster meet $FIRST
    ;;
replicate)
    [ "$ID" -gt $masters ] || exit 0
    shift $(((ID - 1) % masters))
    at "$ADDRESS" cluster replicate "$(at "$1" cluster myid)"
    ;;
check)
    at "$ADDRESS" cluster info | grep '^cluster_state:ok'
    [ "$(at "$ADDRESS" cluster nodes | grep -c slave)" = $((NODES - masters)) ]
    ;;
members)
    members=$(at "$ADDRESS" cluster nodes | awk '$3 !~ /handshake/ { sub(/@.*/, "", $2); print "\"" $2 "\"" }')
    echo "{ \"members\": [$(echo "$members" | paste -s -d , -)] }"
    ;;
add)
    # The first spare becomes a master without slots, and the second its replica.
    "$PROGRAM-cli" --cluster add-node "$1" "$ADDRESS"
    # The replica must first hear of its master through gossip.
    [ "$1" = "$2" ] || until at "$1" cluster replicate "$(at "$2" cluster myid)"; do sleep 0.2; done
    ;;
remove) "$PROGRAM-cli" --cluster del-node "$ADDRESS" "$(at "$1" cluster myid)" ;;
rebalance)
    # An interrupted attempt may have left a slot half moved.
    "$PROGRAM-cli" --cluster fix "$ADDRESS" --cluster-yes >/dev/null
    "$PROGRAM-cli" --cluster rebalance "$ADDRESS" --cluster-use-empty-masters
    ;;
size) at "$ADDRESS" cluster info | grep '^cluster_size' ;;
move) for key; do move "$key"; done ;;
esac
