# shellcheck shell=bash
# Sourced by scripts/install-targets.sh.
need openjdk-17-jre-headless java
need_from_maven kafka org.apache.kafka:kafka_2.13:4.3.2 org.slf4j:slf4j-simple:1.7.36
need_driver kafka

# Saves the classes that a server loads at its start in an archive (class data sharing), which halves the
# processor time of a start. Without the archive, or with another Java, the nodes only start more slowly.
archive_kafka_classes() (
  # shellcheck disable=SC2154 # The calling script sets it.
  home=$installed/kafka
  [ ! "$home/classes.jsa" -nt "$home/lib" ] || exit 0
  java=(java "@$PWD/workloads/stores/kafka/jvm.options" -cp "$home/lib/*")
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  cd "$work" || exit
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
  timeout 120 "${java[@]}" -XX:DumpLoadedClassList=classes kafka.Kafka properties >log 2>&1 &
  until grep -q 'Kafka Server started' log; do
    kill -0 $! 2>/dev/null || { tail log >&2; exit 4; }
    sleep 0.2
  done
  kill $!
  wait
  "${java[@]}" -Xshare:dump -XX:SharedClassListFile=classes -XX:SharedArchiveFile=classes.jsa >log
  mv -f classes.jsa "$home/"
)
afterwards archive_kafka_classes
