#!/usr/bin/env bash
# The tests on Kubernetes. They use and break the namespace `default` of the context SPLITBRAIN_TEST_CONTEXT,
# whose nodes need the images of images.sh. scripts/dev/kubernetes.sh starts such a cluster.
#
# Usage, in an empty directory: run.sh SPLITBRAIN [TEST...]
set -eu -o pipefail
splitbrain=$1
here=$(dirname "$(realpath "$0")")
examples=$here/../../../workloads/examples/kubernetes
context=${SPLITBRAIN_TEST_CONTEXT:?name a kubectl context}
export PGPASSWORD=only-for-tests

kubectl() { command kubectl --context "$context" --namespace default "$@"; }
fail() { echo "FAILED: $1" >&2 && exit 1; }

await() { # seconds, command...
  local deadline=$((SECONDS + $1))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for: ${*:2}"
    sleep 0.2
  done
}

expect() { # exit code, text in the output, arguments...
  local code=0
  "$splitbrain" "${@:3}" 2>&1 | tee output || code=$?
  [ "$code" = "$1" ] || fail "expected exit code $1, got $code"
  grep -qF -- "$2" output || fail "expected: $2"
}

deploy() { # manifest, StatefulSet, example
  kubectl apply -f "$here/$1" >/dev/null
  kubectl rollout status "statefulset/$2" --timeout 5m >/dev/null
  sed "s|context: staging, namespace: test|context: $context, namespace: default, image: 'lab/agent:1'|" \
    "$examples/$3" >suite.yaml
}

test_etcd() {
  deploy etcd.yaml etcd suite.yaml
  expect 0 "stale reads" run suite.yaml
}

# A benchmark, so it runs only if it is named.
test_timing() {
  deploy etcd.yaml etcd suite.yaml
  sed -i '/^tests:/,$d' suite.yaml
  cat >>suite.yaml <<YAML
tests:
  - name: timing
    workload: register
    duration: 19s
    faults:
      - partition: { isolate: n1, at: 1s, for: 1s }
      - pause: { node: n2, at: 4s, for: 1s }
      - partition: { isolate: n3, scope: peers+services, at: 7s, for: 1s }
      - partition: { isolate: n1, action: reject, at: 10s, for: 1s }
      - kill: { node: n3, at: 14s, for: 1s }
YAML
  expect 0 PASS run suite.yaml
  "$here/fault-timing.py" runs/latest
}

# A health check commits an entry, so a member that is paused or cut off fails it.
etcd_is_healthy() {
  for pod in etcd-0 etcd-1 etcd-2; do
    kubectl exec $pod -c etcd -- etcdctl --command-timeout 1s endpoint health || return
  done
}

test_killed_harness() {
  deploy etcd.yaml etcd suite.yaml
  sed -i 's/duration: 12s/duration: 5m/; s/for: 4s/for: 4m/' suite.yaml
  for name in leader-cut-off leader-paused; do
    "$splitbrain" run suite.yaml --only $name --out $name --quiet &
    await 120 grep '"step":"in-force"' $name/latest/$name/events.jsonl
    local had_effect=true
    if etcd_is_healthy >/dev/null 2>&1; then had_effect=false; fi
    kill -KILL $!
    $had_effect || fail "$name had no effect"

    local killed=$SECONDS
    await 30 etcd_is_healthy
    echo "$name: healthy $((SECONDS - killed)) s after SIGKILL"
  done
}

set_synchronous_mode() { # true or false
  kubectl exec pg-0 -c pg -- python3 -c "from urllib.request import *
urlopen(Request('http://127.0.0.1:8008/config', b'{\"synchronous_mode\": $1}', method='PATCH'))"
}
has_synchronous_standby() { kubectl get configmap pg-sync -o yaml | grep 'sync_standby: pg'; }

test_patroni() {
  deploy patroni.yaml pg patroni.yaml
  set_synchronous_mode false
  expect 1 "acknowledged writes lost" run suite.yaml
  if grep -r "$PGPASSWORD" runs; then fail "the password was saved"; fi

  set_synchronous_mode true
  await 60 has_synchronous_standby
  # The cut-off primary still serves stale reads.
  echo "    consistency: read-committed" >>suite.yaml
  expect 0 "no lost writes" run suite.yaml
}

test_service() {
  deploy patroni.yaml pg patroni.yaml
  sed -i 's/port: 5432,/& service: pg-primary,/; s/30s/15s/; s/partition: .*/stop: { node: leader, at: 3s, for: 1s }/' suite.yaml
  expect 0 "1 fault" run suite.yaml
}

test_port_forward() {
  deploy etcd.yaml etcd suite.yaml
  timeout 60 kubectl --context "$context" --namespace default port-forward etcd-0 23790:2379 >forward &
  await 30 grep Forwarding forward
  expect 2 "ends with its pod" run etcd --url http://127.0.0.1:23790 --inject true
  kill $!
}

# Runs in a pod, first without permissions and then with the Role that the error prints.
test_in_cluster() {
  deploy etcd.yaml etcd suite.yaml
  sed -i "s/context: $context/context: in-cluster, service: etcd/" suite.yaml
  kubectl run harness --image lab/splitbrain:1 -- sleep 900
  kubectl wait pod/harness --for condition=Ready --timeout 2m
  # shellcheck disable=SC2317 # `expect` calls it.
  in_pod() { kubectl exec -i harness -- sh -c "cd /tmp && cat >suite.yaml && splitbrain $*" <suite.yaml; }

  splitbrain=in_pod expect 4 "missing permissions" run suite.yaml
  sed -n '/apiVersion/,/services/p' output | kubectl apply -f -
  kubectl create rolebinding splitbrain --role splitbrain --serviceaccount default:default
  splitbrain=in_pod expect 0 "1 fault" run suite.yaml --only leader-cut-off
  kubectl delete rolebinding/splitbrain role/splitbrain pod/harness --now
}

test_probes() {
  cp "$here/../probes/node.py" .
  sed "s|DIRECTORY|$PWD|" "$here/probes.yaml" | kubectl apply -f -
  kubectl rollout status statefulset/probe --timeout 5m >/dev/null
  python3 "$here/../probes/compare.py" kubernetes "$splitbrain"
  kubectl delete statefulset/probe service/probes
}

apply_job() { # file
  sed 's|registry.example.org/.*|lab/splitbrain:1|; s/ReadWriteMany/ReadWriteOnce/; /cpu: /d
    s/--budget 1h/--runs 4 --jobs 1 --election 1s --focus pause --workload set/' "$examples/jobs/$1" | kubectl apply -f -
}
first_part=batch.kubernetes.io/job-completion-index=0
has_run_a_plan() { kubectl logs --selector $first_part | grep explored-; }
has_ended() { kubectl get job "$1" | grep -E 'Complete|Failed'; }

test_search() {
  apply_job search.yaml
  await 300 has_run_a_plan
  kubectl delete pod --selector $first_part
  await 600 has_ended splitbrain-search

  apply_job merge.yaml
  await 120 has_ended splitbrain-merge
  kubectl logs job/splitbrain-merge | tee output
  # The resumed part keeps its earlier plans, and runs four more.
  grep -q 'Tried 1[3-6] plans' output || fail "the report is incomplete"
  grep -q '^PASS' output || fail "the search did not pass"
  kubectl delete job/splitbrain-search job/splitbrain-merge pvc/splitbrain-results
}

# Prints the Job in the guide, for the release suite and the test images.
job_in_the_guide() {
  sed -n '/^apiVersion: batch/,/claimName/p' "$here/../../../docs/guides/ci.md" |
    sed 's|registry.example.org/.*|lab/splitbrain:1|; s/generateName: .*/name: splitbrain-suite/; /cpu: /d
      /securityContext/d; s/my-store.yaml/release/; s/parallelism: 5/parallelism: 2/'
}
is_midway() { kubectl exec "$(kubectl get pod --selector $first_part -o name)" -- sh -c 'ls /results/0/latest/*/events.jsonl'; }
verdicts() { awk '$1 ~ /^(PASS|FAIL|UNDECIDED)$/ && $2 ~ /^[a-z]/ { print $1, $2 }' "$1" | sort -u; }

test_suite() {
  sed '/^---/,$d; s/ReadWriteMany/ReadWriteOnce/' "$examples/jobs/search.yaml" | kubectl apply -f -
  job_in_the_guide | kubectl apply -f -
  await 300 is_midway
  kubectl delete pod --selector $first_part
  await 900 has_ended splitbrain-suite
  [ "$(kubectl get job splitbrain-suite -o 'jsonpath={.status.failed}')" = 1 ] || fail "expected one pod to fail"

  sed 's|registry.example.org/.*|lab/splitbrain:1|; s|/ended|/latest|; /securityContext/d' "$examples/jobs/merge.yaml" |
    kubectl apply -f -
  await 120 has_ended splitbrain-merge
  kubectl logs job/splitbrain-merge | tee merged
  kubectl delete job/splitbrain-suite job/splitbrain-merge pvc/splitbrain-results

  expect 0 PASS run release --seed 7
  diff <(verdicts output) <(verdicts merged) || fail "the parts' verdicts differ from those on one machine"
}

shift
[ $# -gt 0 ] || set -- etcd killed_harness port_forward in_cluster patroni service probes search suite
for name; do
  echo "== $name"
  mkdir "$name"
  (cd "$name" && "test_$name")
done
