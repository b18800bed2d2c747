#!/bin/sh
# Lists or removes servers: members.sh list VIA | remove VIA ADDRESS NODE
set -eu

call() { # method, address, path
    curl --fail --silent --show-error --noproxy '*' --max-time 10 --request "$1" "http://$2/v1/$3"
}

# Prints the addresses of the servers whose field `Voter` has this value.
addresses() {
    echo "$servers" | tr '{' '\n' | grep "\"Voter\":$1" | sed 's/.*"Address":\("[^"]*"\).*/\1/' | paste -s -d , -
}

case $1 in
list)
    servers=$(call GET "$2" 'operator/raft/configuration?stale')
    printf '{"voters":[%s],"learners":[%s]}\n' "$(addresses true)" "$(addresses false)"
    ;;
remove)
    # A server leaves whatever VIA thinks, so we first make sure that VIA still has a quorum.
    curl --fail --silent --show-error --noproxy '*' --max-time 2 "http://$2/v1/catalog/nodes?consistent" >/dev/null
    # A running server must leave by itself, or gossip would bring it back.
    call PUT "$3" agent/leave || call PUT "$2" "agent/force-leave/$4"
    ;;
esac
