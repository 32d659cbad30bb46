#!/usr/bin/env bash
# Streams groups with the library of Kafka Streams 4.4, against one broker on a free port.
#
#   tests/clients/streams.sh BINARY [FIRST_SEED [SEEDS]]        default: 120 seeds from 1
#
# It runs an application through a failover, and compares the internal topics and the assignments
# of random topologies with those of Apache Kafka 4.4.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
. "$here/../launcher.sh"
binary=${1:?usage: streams.sh BINARY [FIRST_SEED [SEEDS]]}
need_java
fetch_kafka

folder=$(mktemp -d)
trap 'stop KILL; rm -rf "$folder" "$out"' EXIT
trap 'exit 130' INT TERM
port=$(free_ports 4)
kafka=127.0.0.1:$port controller=127.0.0.1:$((port + 1)) chronik=127.0.0.1:$((port + 2))
java=(java -Xmx512M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData "-Djava.io.tmpdir=$folder" -cp "$folder/classes:$kafka_lib/*")
javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "$kafka_lib/*" -d "$folder/classes" "$here"/streams/*.java || exit 1

start_broker chronik --bind-addr 127.0.0.1 --kafka-port $((port + 2)) --shards 1 --wal-budget-bytes 64MiB --offsets-topic-num-partitions 1 \
    --group-streams-heartbeat-interval-ms 500 --group-streams-initial-rebalance-delay-ms 0
await_ready chronik || exit 1

check "a task keeps its in-memory store when it is demoted and when it is promoted"
run "${java[@]}" Failover "$chronik"
prints '^read again at demotion: 0$'
prints '^restored at promotion: 0$'

check "random topologies get the same topics and tasks as in Kafka"
cat >"$folder/kafka.properties" <<END
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@$controller
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://$kafka,CONTROLLER://$controller
log.dirs=$folder/kafka
log.cleaner.dedupe.buffer.size=4000000
log.index.size.max.bytes=4096
log.segment.delete.delay.ms=1000
broker.session.timeout.ms=60000
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
group.coordinator.append.linger.ms=0
group.streams.initial.rebalance.delay.ms=0
END
run "${java[@]}" kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c "$folder/kafka.properties"
start kafka "${java[@]}" kafka.Kafka "$folder/kafka.properties"
run "${java[@]}" Comparison "$kafka" "$chronik" "${2:-1}" "${3:-120}"
grep '^compared' "$out" || wrong "the comparison did not finish"
summary streams
