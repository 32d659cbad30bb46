#!/usr/bin/env bash
# Apache Kafka and this broker, both fresh and on loopback, asked the same; every answer compared.
#
#   tests/differential/run.sh BINARY PROGRAM [SECTION…]      the broker, and the built program of this crate
#
# Installs, when missing: what tests/clients/lib.sh says (a Java runtime, Maven, Apache Kafka from Maven Central).
# Both brokers end with the script; a whole run takes about three minutes. Kafka shows some changes only a while after it has
# acknowledged them, and on a busy machine a test may ask too early. So differences count if a second run finds some too.
# A broker of ours that ends, does not start or hangs gets no second run.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
binary=${1:?usage: run.sh BINARY PROGRAM [SECTION…]}
program=${2:?usage: run.sh BINARY PROGRAM [SECTION…]}
shift 2
here=$here/../clients
KAFKA_VERSION=4.4.0
. "$here/lib.sh"
fetch_kafka

# Both brokers get these, so that no case has to wait long or needs many members.
settings=(
    group.consumer.assignment.interval.ms=0
    group.consumer.max.size=4
    group.consumer.min.heartbeat.interval.ms=100
    group.consumer.min.session.timeout.ms=1000
    log.cleaner.backoff.ms=100
    transaction.abort.timed.out.transaction.cleanup.interval.ms=100
    transaction.remove.expired.transaction.cleanup.interval.ms=100
    transaction.state.log.num.partitions=1
    transactional.id.expiration.ms=15000
)
options=("${settings[@]//./-}")

kafka() { java -Xmx512M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$kafka_lib/*" "$@"; }
ready() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# compare [SECTION…]: with two new brokers, in a process of its own. Status 2 says that a second run cannot excuse the failure.
compare() (
    folder=$(mktemp -d)
    pids=()
    stop() {
        for pid in "${pids[@]}"; do { kill -9 "$pid" && wait "$pid"; } 2>/dev/null || true; done
        rm -rf "$folder"
    }
    trap stop EXIT

    # For clients, and for Kafka's controller.
    port=$(free_ports 2)
    controller=$((port + 1))
    cat >"$folder/server.properties" <<P
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:$controller
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$controller
advertised.listeners=PLAINTEXT://127.0.0.1:$port
controller.listener.names=CONTROLLER
log.dirs=$folder/kafka
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
P
    printf '%s\n' "${settings[@]}" >>"$folder/server.properties"
    kafka kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c "$folder/server.properties" >"$folder/kafka.log" 2>&1
    # Not by the function above: its process would be a shell, and Java would survive it.
    java -Xmx512M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$kafka_lib/*" kafka.Kafka "$folder/server.properties" >>"$folder/kafka.log" 2>&1 &
    pids+=($!)
    "$binary" standalone --data-dir "$folder/here" --kafka-port 0 --node-id 1 --advertised-addr 127.0.0.1 \
        --disk-reserve-bytes 0 "${options[@]/#/--}" >"$folder/screen" 2>"$folder/here.log" &
    pids+=($!)

    ours=""
    for _ in $(seq 2400); do
        ours=$(sed -n 's/.*Chronik server ready on [^ ]*:\([0-9]*\) .*/\1/p' "$folder/here.log")
        [ -n "$ours" ] && ready "$port" && break
        sleep 0.1
    done
    if [ -z "$ours" ] || ! ready "$port"; then
        tail -20 "$folder/here.log" "$folder/kafka.log"
        echo "error: one of the brokers was not ready within four minutes"
        [ -n "$ours" ] || exit 2
        exit 1
    fi
    status=0
    timeout 1200 "$program" "$port" "$ours" "$@" || status=$?
    if ! kill -0 "${pids[1]}" 2>/dev/null; then
        tail -20 "$folder/here.log"
        echo "error: our broker ended"
        exit 2
    fi
    [ $status != 124 ] || { echo "error: the comparison did not end within 20 minutes"; exit 2; }
    exit $status
)

compare "$@" && exit
[ $? != 2 ] || exit 1
echo "---- once more"
compare "$@"
