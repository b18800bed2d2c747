#!/usr/bin/env bash
# Takes an order number from each node. A request may fail under faults; it then yields no number.
trap '' PIPE
for node in ${SPLITBRAIN_NODES//,/ }; do
  exec 3<>"/dev/tcp/${node/://}" || continue
  printf 'POST /increment/orders HTTP/1.0\r\nContent-Length: 8\r\n\r\n{"by":1}' >&3
  # After a connection reset, `read` would leave the previous node's response in the variable.
  response=
  read -r -d '' -t 0.5 response <&3
  if [[ $response =~ \"value\":\"([0-9]+)\" ]]; then
    echo "${BASH_REMATCH[1]}" >>"$SPLITBRAIN_SCRATCH/orders"
  fi
done
