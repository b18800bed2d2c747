#!/usr/bin/env bash
# The tests of hosts over SSH. They share one set of hosts, because copying the program takes seconds.
# Usage, in an empty directory: scripts/dev/three-hosts.sh harness/tests/hosts.sh SPLITBRAIN
set -eu
splitbrain=$1
export COLUMNS=200

fail() { cat output >&2 && echo "FAILED: $1" >&2 && exit 1; }

expect() { # exit code, expected exit code, texts in the output...
  [ "$1" = "$2" ] || fail "expected exit code $2, got $1"
  shift 2
  for text; do tr -s ' \n' ' ' <output | grep -qF -- "$text" || fail "expected: $text"; done
}

run() { # expected exit code, text in the output, arguments...
  local code=0
  "$splitbrain" run --verbose "${@:3}" >output 2>&1 || code=$?
  expect "$code" "$1" "$2"
}

await() { # command...
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ $SECONDS -lt $deadline ] || fail "waited too long for: $*"
    sleep 0.05
  done
}

# All processes of the hosts are visible here.
nothing_runs() { ! find /proc/[0-9]*/exe -lname '*/splitbrain' -o -lname '*/ssh' 2>/dev/null | grep -q .; }
no_files() { ! find "$HOSTS"/[abc]/tmp -mindepth 1 | grep -q .; }

cat >faults.yaml <<END
suite: faults
hosts: [a, b, c]
target: { store: { profile: async } }
tests:
  - name: lossy
    workload: set
    clients: 3
    rate: 100
    duration: 7s
    faults:
      - partition: { isolate: leader, scope: peers, at: 500ms, until: { acknowledged-by-victim: 5, other-leader: true }, at-most: 5s }
      - power-failure: { node: follower, at: 4s, for: 300ms }
END
rule=/var/tmp/rule
cat >long.yaml <<END
suite: long
hosts: [a, b, c]
target: store
tests:
  - name: long
    workload: set
    clients: 3
    rate: 50
    duration: 5m
    # \`no_files\` fails unless host b heals this fault by itself.
    faults: [{ command: { node: n2, inject: touch $rule, proof: test -e $rule, heal: rm $rule, at: 0s, for: 4m } }]
END

SPLITBRAIN_SSH="$SPLITBRAIN_SSH -l stranger" run 4 "host b: cannot log in" long.yaml
expect 4 4 "Permission denied"
[ ! -e runs ] || fail "a run began without its hosts"

run 1 "acknowledged writes lost" faults.yaml
expect 1 1 "2 of 2 faults took effect"
grep -q "3 nodes on a, b, c" runs/latest/report.txt || fail "the report does not name the hosts"
find runs/latest/lossy/nodes/n2/data -type f | grep -q . || fail "the data of n2 was not copied"
if ! nothing_runs || ! no_files; then fail "a finished run left something behind"; fi

cat >traced.yaml <<'END'
suite: traced
hosts: [a, b, c]
target: store
tests:
  - name: traced
    workload: set
    rate: 50
    duration: 60s
    stop: after-faults
    faults:
      - clock-jump: { node: all, by: 1h, at: 500ms, for: 1s }
      - stall: { node: leader, function: "splitbrain_node::storage::", within: 10s, at: 2s, for: 500ms }
END
[ "$(uname -m)" != x86_64 ] || run 0 "2 of 2 faults took effect" traced.yaml

# A daemon on a could carry data between the nodes, past every partition.
# Its script reaches the hosts as one of the description's `copies`.
# shellcheck disable=SC2016 # The script expands this.
echo 'while sleep 0.1; do bash -c "exec 3<>/dev/tcp/$1/$2; sleep 0.3"; done &' >daemon.sh
cat >daemon.yaml <<END
suite: daemon
hosts: [a, b, c]
target:
  like: store
  copies: { daemon.sh: $PWD/daemon.sh }
  after: ["sh {folder}/daemon.sh {n2.client.host} {n2.client.port}"]
tests:
  - { name: cut, workload: set, clients: 3, rate: 50, duration: 2s, faults: [{ partition: { isolate: n2, at: 500ms, for: 500ms } }] }
END
run 3 "which belongs to no node, talked to n2" daemon.yaml

disturb() { # what happens, command...
  rm -rf runs
  "$splitbrain" run long.yaml >output 2>&1 &
  harness=$! code=0
  await grep -qs '"ok"' runs/latest/long/history.jsonl
  await test -e "$HOSTS/b/tmp/rule"
  local began # A command that first checks something sets it again.
  began=$(date +%s%3N)
  "${@:2}"
  await nothing_runs
  echo "$1: nothing runs after $(($(date +%s%3N) - began)) ms"
  wait $harness || code=$?
}

answers() { # user, address
  # shellcheck disable=SC2016 # The inner shell expands this.
  setpriv --reuid "$1" bash -c 'exec 3<>"/dev/tcp/${1/://}" && printf "GET /status HTTP/1.1\r\n\r\n" >&3 &&
    read -r -t 5 line <&3 && [[ $line = HTTP* ]]' - "$2" 2>/dev/null
}

only_we_reach_nodes() {
  for address in $(ss -Hltn | awk '{ print $4 }'); do
    if answers 0 "$address"; then
      answers 65534 "$address" || return 0
      break
    fi
  done
  return 1
}

kill_harness() {
  only_we_reach_nodes || fail "expected that a node answers the harness's user, and no other"
  began=$(date +%s%3N)
  kill -KILL "$harness"
}
disturb "the harness is killed" kill_harness
no_files || fail "the hosts kept files of a killed harness"

disturb "the connection is cut" ip link set to-b nomaster
expect $code 4 "host b is gone: it did not respond"
no_files || fail "a host that was cut off kept its files"
ip link set to-b master bridge0

disturb "a host vanishes" kill -KILL "$(cat "$HOSTS/c/pid")"
expect $code 4 "host c"
grep -q '"verdict": *"\(pass\|unknown\)"' runs/latest/summary.json || fail "the history was not judged"
