#!/bin/sh
# Lists and changes the members of the cluster, and starts a new one:
#   members.sh list | promote ADDRESS | remove ADDRESS | start PROGRAM ARGUMENT...
# ADDRESS is the one that a member advertises to its peers.
. "${0%/*}/vars.sh"
set -eu

post() { # node, request, body
  curl --silent --show-error --noproxy '*' --max-time 2 --data "$3" "http://$1/v3/cluster/member/$2"
}

# Prints one line of JSON for each member that a node knows.
members_at() {
  post "$1" list '{}' | tr '{' '\n' | grep '"peerURLs"'
}

# Prints the first string in a field of each line.
field() {
  sed -n "s/.*\"$1\":\[*\"\([^\"]*\)\".*/\1/p"
}

urls() {
  field peerURLs | sed 's/.*/"&"/' | paste -s -d , -
}

# Succeeds when all nodes that answer know this one. etcd exits if the node that it asks does not.
is_added() {
  known=
  for node in $OTHERS; do
    listed=$(members_at "$node" 2>/dev/null) || continue
    echo "$listed" | grep -qF "\"http://$ADVERTISED\"" || return 1
    known=$listed
  done
  [ -n "$known" ]
}

action=$1
shift
case $action in
  list)
    members=$(members_at "$CLIENT")
    voters=$(echo "$members" | grep -v '"isLearner":true' | urls)
    learners=$(echo "$members" | grep '"isLearner":true' | urls)
    printf '{"voters":[%s],"learners":[%s]}\n' "$voters" "$learners"
    ;;
  promote | remove)
    id=$(members_at "$CLIENT" | grep -F "\"http://$1\"" | field ID)
    answer=$(post "$CLIENT" "$action" "{\"ID\":\"$id\"}")
    echo "$answer"
    echo "$answer" | grep -q '"header"'
    ;;
  start)
    # A member with a log reads the other members from it.
    [ ! -d "$DATA/member/wal" ] || exec "$@"
    until is_added; do sleep 0.2; done
    # etcd compares only the URLs with those of the cluster, so the other names are arbitrary.
    cluster=$(echo "$known" | field peerURLs |
      awk -v own="http://$ADVERTISED" -v node="$NODE" '{ print ($0 == own ? node : "other" NR) "=" $0 }' |
      paste -s -d , -)
    exec "$@" --initial-cluster "$cluster"
    ;;
esac
