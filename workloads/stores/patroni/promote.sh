#!/bin/sh
# Asks Patroni to make this node the leader: a switchover if there is a leader, otherwise a failover.
. "${0%/*}/vars.sh"
leader=$(curl -s "http://$AGENT/cluster" | sed -n 's/.*"name": "\(n[0-9]*\)", "role": "leader".*/\1/p')
set -- switchover '{"candidate": "'"$NODE"'", "leader": "'"$leader"'"}'
# Only the synchronous standby may take over, so Patroni chooses.
[ "$SYNCHRONOUS_MODE" = false ] || set -- switchover '{"leader": "'"$leader"'"}'
[ -n "$leader" ] || set -- failover '{"candidate": "'"$NODE"'"}'
echo "user = operator:$PASSWORD" | curl -sS --fail-with-body --config - "http://$AGENT/$1" -d "$2"
