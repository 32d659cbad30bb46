#!/usr/bin/env bash
# Apache Kafka and this broker, both fresh and on loopback, asked the same; every answer compared.
#
#   tests/differential/run.sh BINARY PROGRAM [SECTION…]      the broker, and the built program of this crate
#
# The section `cluster` has three nodes on each side, and all others have one. faults.sh compares the brokers while nodes fail.
#
# Installs, when missing: Apache Kafka from Maven Central.
# Both brokers end with the script; a whole run takes about five minutes. Kafka shows some changes only a while after it has
# acknowledged them, and on a busy machine a test may ask too early. So differences count if a second run finds some too.
# A broker of ours that ends, does not start or hangs gets no second run.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
binary=${1:?usage: run.sh BINARY PROGRAM [SECTION…]}
program=${2:?usage: run.sh BINARY PROGRAM [SECTION…]}
shift 2
here=$here/../clients
. "$here/lib.sh"
. "$here/../launcher.sh"
fetch_kafka

# Both brokers get these, so that no case has to wait long or needs many members.
settings=(
    errors.deadletterqueue.topic.name.prefix=share-
    group.consumer.assignment.interval.ms=0
    group.consumer.max.size=4
    group.consumer.min.heartbeat.interval.ms=100
    group.consumer.min.session.timeout.ms=1000
    group.initial.rebalance.delay.ms=0
    group.share.assignment.interval.ms=0
    group.share.max.size=3
    group.share.min.record.lock.duration.ms=1000
    group.streams.assignment.interval.ms=0
    group.streams.initial.rebalance.delay.ms=0
    log.cleaner.backoff.ms=100
    transaction.abort.timed.out.transaction.cleanup.interval.ms=100
    transaction.remove.expired.transaction.cleanup.interval.ms=100
    transaction.state.log.num.partitions=1
    transactional.id.expiration.ms=15000
)
options=("${settings[@]//./-}")

kafka=(java -Xmx512M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$kafka_lib/*")
ready() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# start_node ID COUNT: one node of Kafka and one of this broker. Each has two ports, for clients and for its peers.
start_node() {
    local id=$1 port=$((kafka_port + 2 * $1 - 2)) voters="" peers="" other place
    for other in $(seq "$2"); do
        voters+="${voters:+,}$other@127.0.0.1:$((kafka_port + 2 * other - 1))"
        peers+="${peers:+,}$other@127.0.0.1:$((our_port + 2 * other - 2))"
    done
    cat >"$folder/$id.properties" <<P
process.roles=broker,controller
node.id=$id
controller.quorum.voters=$voters
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
advertised.listeners=PLAINTEXT://127.0.0.1:$port
controller.listener.names=CONTROLLER
log.dirs=$folder/kafka-$id
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
P
    printf '%s\n' "${settings[@]}" >>"$folder/$id.properties"
    place=(--kafka-port "$our_port" --advertised-addr 127.0.0.1)
    if [ "$2" != 1 ]; then
        printf '%s\n' offsets.topic.num.partitions=1 >>"$folder/$id.properties"
        place=(--peers "$peers" --shards 1 --wal-budget-bytes 64MiB --offsets-topic-num-partitions 1)
        # As for Kafka above. With the defaults, the internal topics would get more replicas than the test gives them.
        place+=(--offsets-topic-replication-factor 1 --transaction-state-log-replication-factor 1)
    fi
    "${kafka[@]}" kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c "$folder/$id.properties" >"$folder/kafka-$id-format.log" 2>&1
    start "kafka-$id" "${kafka[@]}" kafka.Kafka "$folder/$id.properties"
    start_broker "here-$id" --node-id "$id" --bind-addr 127.0.0.1 "${place[@]}" "${options[@]/#/--}"
}

# compare COUNT [SECTION…]: with new brokers, in a process of its own. Status 2 says that a second run cannot excuse the failure.
compare() (
    count=$1
    shift
    folder=$(mktemp -d)
    trap 'stop KILL || true; rm -rf "$folder"' EXIT

    kafka_port=$(free_ports 12)
    our_port=$((kafka_port + 6))
    for id in $(seq "$count"); do start_node "$id" "$count"; done
    until=$((SECONDS + 240))
    for id in $(seq "$count"); do
        await_ready "here-$id" || exit 2
        until ready $((kafka_port + 2 * id - 2)); do
            sleep 0.1
            [ $SECONDS -ge $until ] || continue
            tail -n 20 "$folder/kafka-$id"*.log
            echo "error: Apache Kafka was not ready within four minutes"
            exit 1
        done
    done
    status=0
    timeout 1200 "$program" "$kafka_port" "$our_port" "$@" || status=$?
    # `bench` is meant for Kafka too. It comes last, so that no comparison sees its topic.
    if [ $status = 0 ]; then
        timeout 300 "$binary" bench -b "127.0.0.1:$kafka_port" --duration 2s --max-bytes 16MiB --partitions 3 \
            --replication-factor "$count" || { echo "error: bench has failed against Apache Kafka"; status=1; }
    fi
    for id in $(seq "$count"); do
        signal 0 "here-$id" && continue
        tail -20 "$folder"/here-*.log
        echo "error: our broker ended"
        exit 2
    done
    [ $status != 124 ] || { echo "error: the comparison did not end within 20 minutes"; exit 2; }
    exit $status
)

compare_twice() {
    compare "$@" && return
    [ $? != 2 ] || exit 1
    echo "---- once more"
    compare "$@" || exit 1
}

[ "$*" = cluster ] || compare_twice 1 "$@"
[ $# != 0 ] && [ "$*" != cluster ] || compare_twice 3 cluster
