#!/bin/sh
# Starts a server. The arguments are options for mariadbd.
if [ "$(id -u)" = 0 ]; then
    user=$(id -un mysql 2>/dev/null || echo nobody)
    exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups --pdeathsig=KILL sh "$0" "$@"
fi
. "${0%/*}/vars.sh"
cd "$DIR" || exit
# The packages may have been unpacked anywhere.
base=$(dirname "$(command -v mariadbd)")/..
provider=--wsrep-provider=$base/lib/galera/libgalera_smm.so
# A server refuses to start if the list has only its own address. An empty list means that it is alone.
case $MEMBERS in *,*) ;; *) MEMBERS= ;; esac
address=--wsrep-cluster-address=gcomm://$MEMBERS
if [ -e data/grastate.dat ]; then
    # After a crash, only InnoDB knows the last committed position.
    output=$(mariadbd --defaults-file="$DIR/my.cnf" "$provider" "$address" --wsrep-recover --disable-log-error 2>&1)
    position=$(echo "$output" | sed -n 's/.*Recovered position: *//p')
    # A server that starts without its position can lose commits.
    [ -n "$position" ] || { echo "$output" >&2; exit 1; }
    set -- --wsrep-start-position="$position" "$@"
fi
exec mariadbd --defaults-file="$DIR/my.cnf" "$provider" "$address" "$@"
