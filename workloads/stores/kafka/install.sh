#!/bin/bash
# Formats and runs one server, and keeps two files in the directory $1: the initial metadata of a cluster, and
# an archive of the loaded classes (class data sharing), which halves the processor time of a start.
set -eu
home=$1
java=(java @jvm.options -cp "$home/lib/*")

host=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1
cat >properties <<END
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://$host:19092,CONTROLLER://$host:19093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@$host:19093
log.dirs=data
log.cleaner.dedupe.buffer.size=2097152
END
"${java[@]}" kafka.tools.StorageTool format --cluster-id splitbrainsplitbrainsQ --config properties >log 2>&1 ||
  { cat log >&2; exit 4; }
cp data/bootstrap.checkpoint "$home/"
timeout 300 "${java[@]}" -XX:DumpLoadedClassList=classes kafka.Kafka properties >log 2>&1 &
until grep -q 'Kafka Server started' log; do
  kill -0 $! 2>/dev/null || { tail log >&2; exit 4; }
  sleep 0.2
done
# Requests load more classes. Their answers do not matter.
for operation in '"prepare":{}' '"status":{}' '"send":{"log":"p000","value":1}' '"poll":{"log":"p000","from":0}'; do
  for _ in 1 2 3 4; do
    echo "{\"id\":1,\"node\":\"$host:19092\",\"timeout_ms\":9000,$operation," \
      "\"nodes\":[{\"name\":\"n1\",\"addresses\":[],\"proxy\":\"$host:19092\"}]}"
    sleep 0.5
  done
done | splitbrain-kafka --brokers 1 --partitions 1 --acks all --retries true --idempotence true >answers || true
kill $!
wait
"${java[@]}" -Xshare:dump -XX:SharedClassListFile=classes -XX:SharedArchiveFile=classes.jsa >log
mv -f classes.jsa "$home/"
