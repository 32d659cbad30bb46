#!/usr/bin/env bash
# Apache Flink's exactly-once sink and Apache Iceberg's sink for Kafka Connect, unchanged, against a cluster of three
# brokers that this script starts on free ports. Each broker restarts while records flow. The part `fenced` runs
# librdkafka producers whose transactional ids expire early.
#
#   tests/clients/pipelines.sh BINARY [PART…]        parts: flink fenced iceberg (default: all)
#
# Installs, when missing: kcat and curl (Debian packages), and Kafka, Flink and Iceberg (Maven Central),
# and the packages of python/requirements.txt (PyPI).
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
. "$here/../launcher.sh"
binary=${1:?usage: pipelines.sh BINARY [PART…]}
shift
[ $# -gt 0 ] || set -- flink fenced iceberg
# Each part has its own cluster, since the ids that `flink` and `fenced` may keep can together fill the limit.
if [ $# -gt 1 ]; then
    "$0" "$binary" "$1" && exec "$0" "$binary" "${@:2}"
    exit
fi
need kcat kcat
need curl curl
need_java

WAIT_SECONDS=${WAIT_SECONDS:-400}
. "$here/three-brokers.sh"
export CHRONIK_TRANSACTIONS_MAX_BYTES=1MiB
jvm=(java -Xmx768M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData "-Djava.io.tmpdir=$folder"
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=error)

part_flink() {
    fetch_jars flink
    javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "$cache/flink/*" -d "$folder/classes" "$here/flink/Copy.java" || exit 1
    check "Flink commits checkpoints while each broker restarts"
    run "$binary" topic create input output --partitions 2
    # With so long a prefix, 230 ids crowd a node.
    start flink "${jvm[@]}" -cp "$folder/classes:$cache/flink/*" Copy "$brokers" input output "$(printf 'sink%.0s' {1..450})"
    feed input
    restart_brokers_while_it_grows copied

    check "its old transactional ids give way, and it is restored from its last checkpoint"
    eventually shows '^chronik_transactional_ids_expired_early_total\S* [1-9]' metrics
    run "$binary" produce input <<<fail
    eventually shows '^fail$' records output
    run grep 'the job fails on purpose' "$folder/flink.log"

    check "read_committed shows each input exactly once"
    stop KILL feeder
    eventually has_input input records output
    eventually metrics
    prints_count 3 '^chronik_kept_refusals_total\S*transactions_max_bytes\S* 0$'
    stop KILL flink
}

copied() { records output 2>/dev/null | wc -l; }
metrics() { curl -fsS -m 30 "http://${nodes[1]}/metrics" "http://${nodes[2]}/metrics" "http://${nodes[3]}/metrics"; }

part_fenced() {
    need_python_clients
    check "a replaced librdkafka producer does not start again with an id that has expired early"
    run "$binary" topic create payments --partitions 1
    timeout "$WAIT_SECONDS" "$venv/bin/python" "$here/python/fenced.py" "$brokers" payments >"$out" 2>&1 || wrong "the producers have failed"
    prints_count 2 'FENCED$'
    eventually shows '^chronik_transactional_ids_expired_early_total\S* [1-9]' metrics
    is $'paid 0\npaid 1' records payments >"$out" 2>&1 || wrong "read_committed does not show each record once"
}

part_iceberg() {
    # The sink needs the class AppInfoParser, which Connect 4.4 has in another package.
    local KAFKA_VERSION=4.1.1
    local kafka_lib=$cache/kafka-$KAFKA_VERSION
    fetch_kafka
    fetch_jars iceberg
    mkdir "$folder/plugins"
    ln -s "$cache/iceberg" "$folder/plugins/iceberg"
    cat >"$folder/worker.properties" <<END
bootstrap.servers=$brokers
listeners=http://127.0.0.1:$base
plugin.path=$folder/plugins
plugin.discovery=service_load
offset.storage.file.filename=$folder/offsets
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
END
    cat >"$folder/sink.properties" <<END
name=events
connector.class=org.apache.iceberg.connect.IcebergSinkConnector
tasks.max=2
topics=events
iceberg.tables=lake.events
iceberg.tables.auto-create-enabled=true
iceberg.catalog.type=hadoop
iceberg.catalog.warehouse=file://$folder/warehouse
iceberg.control.commit.interval-ms=2000
END
    check "Iceberg's sink commits snapshots while each broker restarts"
    run "$binary" topic create events --partitions 2
    run "$binary" topic create control-iceberg --partitions 1
    start connect "${jvm[@]}" -cp "$kafka_lib/*:$cache/iceberg/slf4j-simple-1.7.36.jar" \
        org.apache.kafka.connect.cli.ConnectStandalone "$folder/worker.properties" "$folder/sink.properties"
    feed events
    restart_brokers_while_it_grows rows

    check "the table has each record exactly once"
    stop KILL feeder
    eventually has_all_rows
    run curl -fsS -m 60 "http://127.0.0.1:$base/connectors/events/status"
    lacks FAILED
    stop KILL connect
    has_input events "${jvm[@]}" -cp "$cache/iceberg/*" "$here/iceberg/Rows.java" "$folder/warehouse/lake/events" >"$out" 2>&1 ||
        wrong "the rows differ from the records"
}

# As the last snapshot counts them. That needs no Java machine.
rows() {
    local metadata=$folder/warehouse/lake/events/metadata
    grep -Eo '"total-records" ?: ?"[0-9]+' "$metadata/v$(<"$metadata/version-hint.text").metadata.json" | grep -Eo '[0-9]+' | sort -n | tail -1
}

has_all_rows() { [ "$(rows)" -ge "$(records events | wc -l)" ]; }

# feed TOPIC: about 20 records a second. The loop ends when its pipe is closed.
feed() {
    # shellcheck disable=SC2016
    start feeder bash -c 'exec "$0" produce "$1" < <(while echo "{\"n\":$((++n))}"; do sleep 0.05; done)' "$binary" "$1"
}

# restart_brokers_while_it_grows COUNTER: each broker stops once, so all coordinators and leaders do. The number that
# the command prints must grow while the broker is down.
restart_brokers_while_it_grows() {
    local node signals=([1]=KILL TERM KILL)
    eventually exceeds 0 "$1"
    for node in 1 2 3; do
        stop "${signals[node]}" broker$node
        eventually exceeds $(($("$1") + 40)) "$1"
        start_node $node
        eventually is_ready $node
    done
}

exceeds() { [ "$("$2")" -gt "$1" ]; }

# has_input TOPIC COMMAND…: the command prints the records of the topic, in any order.
has_input() { records "$1" >"$folder/input" && [ -s "$folder/input" ] && is "$(sort -n "$folder/input")" sorted "${@:2}"; }

main "$@"
