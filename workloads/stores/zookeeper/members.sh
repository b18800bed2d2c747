#!/bin/bash
# Enables, lists and makes changes of the ensemble: members.sh enable | list | reconfig ARGUMENT...
set -eu
. "${0%/*}/vars.sh"

case $1 in
enable)
    # Only a superuser may reconfigure, unless access control is off.
    printf '%s\n' reconfigEnabled=true standaloneEnabled=false skipACL=yes >>"$DIR/zoo.cfg"
    # A new server starts with the current ensemble and itself.
    grep -q "^server.$ID=" "$DIR/zoo.cfg" || echo "server.$ID=$SERVER" >>"$DIR/zoo.cfg"
    ;;
list)
    exec 3<>"/dev/tcp/${CLIENT%:*}/${CLIENT#*:}"
    echo conf >&3
    voters=$(timeout 2 sed -n 's/^server\.\([0-9]*\)=.*:participant.*/\1/p' <&3 | paste -s -d ,)
    echo "{ \"voters\": [$voters] }"
    ;;
reconfig)
    exec java -XX:TieredStopAtLevel=1 -cp "$JARS/*" org.apache.zookeeper.ZooKeeperMain -server "$CLIENT" -timeout 5000 "$@"
    ;;
esac
