#!/bin/sh
# Checks the logs of all servers for failed UDP probes of the gossip protocol.
#
#   probes.sh none|some
set -eu
cd "${0%/*}/.."
# Exit code 2 makes the run undecided: without these lines, the logs are not the expected ones.
for log in n*/stdout.log; do grep -q 'serf: EventMemberJoin' "$log" || exit 2; done
# After the first message only the fallback to TCP got an answer, and after the second nothing did.
if grep -E 'memberlist: (Was able to connect to .* but other probes failed|Suspect .* no acks received)' n*/stdout.log; then
  found=some
else
  found=none
fi
echo "failed probes: expected $1, found $found"
[ "$found" = "$1" ]
