#!/usr/bin/env bash
# Apache Kafka's own programs for transactions, compaction and the consumer group protocol, unchanged, against a cluster
# of three brokers that this script starts on free ports.
#
#   tests/clients/exactly-once.sh BINARY [PART…]        parts: copier transactions streams connect groups (default: all)
#
# Installs, when missing: kcat and curl (Debian packages), and Apache Kafka (Maven Central, by the
# pom.xml beside this file). Every wait has a limit, the first that runs out ends the script, and all processes end with it.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
. "$here/../launcher.sh"
binary=${1:?usage: exactly-once.sh BINARY [PART…]}
shift
[ $# -gt 0 ] || set -- copier transactions streams connect groups
need kcat kcat
need curl curl
fetch_kafka

. "$here/three-brokers.sh"
worker=http://127.0.0.1:$base
console_consumer=("${java[@]}" "$tools.consumer.ConsoleConsumer" --bootstrap-server "$brokers" --from-beginning)
kafka_transactions=("${java[@]}" "$tools.TransactionsCommand" --bootstrap-server "$brokers")
kafka_consumer_groups=("${java[@]}" "$tools.consumer.group.ConsumerGroupCommand" --bootstrap-server "$brokers" --timeout 60000)

part_copier() {
    local node
    check "TransactionalMessageCopier goes on after kill -9 of each broker and of itself"
    run "$binary" topic create numbers --partitions 1
    run "$binary" topic create copies --partitions 3
    run "$binary" produce numbers < <(seq 20000)
    # Each broker dies once, so both coordinators and all leaders do.
    for node in 1 2 3; do
        start_copier 5
        eventually copier_passed 5
        stop KILL broker$node
        eventually copier_passed $(($(copier_rounds) + 10))
        stop KILL copier
        start_node $node
        eventually is_ready $node
    done
    start_copier 500
    eventually has_ended copier
    run grep '"remaining":0' "$folder/copier.log"

    check "read_committed shows each input exactly once, and read_uncommitted shows the aborted copies too"
    eventually is "$(seq 20000)" sorted records copies
    run "${console_consumer[@]}" --topic copies --isolation-level read_committed --max-messages 20000
    [ "$(grep -E '^[0-9]+$' "$out" | sort -n)" = "$(seq 20000)" ] || wrong "expected each number once"
    run test "$(records copies -X isolation.level=read_uncommitted | wc -l)" -gt 20000
}

# start_copier RECORDS_PER_TRANSACTION. A copier asks for its position before it fences its predecessor, so offsets that
# the predecessor left pending hold it up until that transaction times out.
start_copier() {
    start copier "${java[@]}" $tools.TransactionalMessageCopier --broker-list "$brokers" --input-topic numbers \
        --input-partition 0 --output-topic copies --transactional-id copier --consumer-group copier \
        --transaction-size "$1" --transaction-timeout 15000 --enable-random-aborts
}

has_ended() { ! kill -0 "$(<"$folder/$1.pid")" && rm "$folder/$1.pid"; }

# The copier prints the same count again after an abort or an empty poll.
copier_rounds() { grep -o '"remaining":[0-9]*' "$folder/copier.log" | uniq | wc -l; }
copier_passed() { [ "$(copier_rounds)" -gt "$1" ] || grep '"remaining":0' "$folder/copier.log"; }

part_transactions() {
    local partition
    check "the open transaction of a dead producer holds read_committed back"
    run "$binary" topic create held --partitions 2
    start producer "${java[@]}" $tools.ProducerPerformance --topic held --num-records 100000 --record-size 10 \
        --throughput 10 --transactional-id open --transaction-duration-ms 900000 --producer-props "bootstrap.servers=$brokers" \
        transaction.timeout.ms=900000 partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner
    for partition in 0 1; do
        eventually shows '^[A-Z]{10}$' records held -p $partition -c 1 -X isolation.level=read_uncommitted
        run "$binary" produce held --partition $partition <<<"later$partition"
    done
    stop KILL producer
    eventually is "" records held

    check "kafka-transactions list, describe, describe-producers and find-hanging"
    run "${kafka_transactions[@]}" list
    prints '^open\s+[123]\s+[0-9]+\s+Ongoing'
    run "${kafka_transactions[@]}" describe --transactional-id open
    prints '\sopen\s.*Ongoing\s+900000\s.*held-[01],held-[01]'
    run "${kafka_transactions[@]}" describe-producers --topic held --partition 0
    prints_count 1 '^[0-9]+\s.*\s0\s*$'
    # A transaction that its coordinator knows does not hang, however old it is.
    run "${kafka_transactions[@]}" find-hanging --topic held --max-transaction-timeout 0
    prints '^Topic\s'
    lacks '^held'

    check "kafka-transactions abort releases one partition"
    run "${kafka_transactions[@]}" abort --topic held --partition 0 --start-offset 0
    eventually is later0 records held

    check "chronik-server transaction list, describe and abort"
    run "$binary" transaction list
    prints '^open +Ongoing'
    run "$binary" transaction describe open
    prints 'partitions +held-0, ?held-1'
    run "$binary" transaction abort open
    eventually is $'later0\nlater1' sorted records held
    eventually is $'later0\nlater1' sorted "$binary" consume held --from-beginning --until-end --isolation-level read_committed
    fails "$binary" transaction abort open
    prints 'has no ongoing transaction'
    fails "$binary" transaction describe unknown
    prints 'there is no transactional id'
}

part_streams() {
    local changelog=words-KSTREAM-AGGREGATE-STATE-STORE-0000000003-changelog
    local demo=("${java[@]}" org.apache.kafka.streams.examples.wordcount.WordCountDemo "$folder/streams.properties")
    cat >"$folder/streams.properties" <<END
bootstrap.servers=$brokers
application.id=words
group.instance.id=only
processing.guarantee=exactly_once_v2
state.dir=$folder/state
topic.segment.ms=100
topic.min.cleanable.dirty.ratio=0
END
    check "WordCountDemo counts with exactly_once_v2"
    run "$binary" topic create streams-plaintext-input streams-wordcount-output --partitions 1
    run "$binary" produce streams-plaintext-input < <(printf 'red blue\n%.0s' {1..200})
    start streams "${demo[@]}"
    eventually is "$(seq 200)" counts streams-wordcount-output blue

    check "compaction leaves only the last count of a word in the changelog"
    eventually is 200 counts_after_append $changelog red
    eventually shows '^chronik_compaction_passes_total\S* [1-9]' curl -fsS -m 30 "http://${nodes[1]}/metrics"

    check "after kill -9, WordCountDemo restores its deleted state from the compacted changelog"
    stop KILL streams
    rm -r "$folder/state"
    run "$binary" produce streams-plaintext-input < <(printf 'red blue\n%.0s' {1..100})
    start streams "${demo[@]}"
    eventually is "$(seq 300)" counts streams-wordcount-output red
    eventually is "$(seq 300)" counts streams-wordcount-output blue
    stop KILL streams
}

# The newest segment is never compacted, and an append closes it.
counts_after_append() { chronik produce streams-plaintext-input <<<filler && counts "$@"; }

part_connect() {
    local kind connect=("${java[@]}" org.apache.kafka.connect.cli.ConnectDistributed "$folder/connect.properties")
    cat >"$folder/connect.properties" <<END
bootstrap.servers=$brokers
listeners=$worker
group.id=connect
exactly.once.source.support=enabled
plugin.discovery=service_load
scheduled.rebalance.max.delay.ms=0
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
consumer.isolation.level=read_committed
offset.flush.interval.ms=1000
offset.storage.partitions=1
status.storage.partitions=1
END
    for kind in config offset status; do
        printf "$kind.storage.%s\n" topic=connect-$kind segment.ms=100 min.cleanable.dirty.ratio=0
    done >>"$folder/connect.properties"

    check "a distributed Connect worker copies a file through a topic, with an exactly-once source"
    run "$binary" topic create lines --partitions 1
    seq 100 >"$folder/Source"
    start connect "${connect[@]}"
    eventually put_connector Source topic
    eventually put_connector Sink topics
    eventually cmp "$folder/Source" "$folder/Sink"

    check "compaction removes the first source offset"
    eventually source_offsets_are_compacted

    check "the restarted worker finds its connectors and offsets"
    eventually cmp "$folder/Source" "$folder/Sink"
    # The sink would write again what it has not committed. Only the last marker may remain as lag.
    eventually shows '^lines +0 +[0-9]+ +[0-9]+ +[01] ' chronik group describe connect-Sink
    stop TERM connect
    seq 101 200 >>"$folder/Source"
    start connect "${connect[@]}"
    eventually cmp "$folder/Source" "$folder/Sink"
    eventually is "$(cat "$folder/Source")" records lines
    stop KILL connect
}

put_connector() { # put_connector Source|Sink NAME_OF_THE_TOPIC_OPTION
    curl -fsS -m 60 -X PUT -H 'Content-Type: application/json' "$worker/connectors/$1/config" \
        -d "{\"connector.class\": \"FileStream$1\", \"file\": \"$folder/$1\", \"$2\": \"lines\"}"
}

source_offsets_are_compacted() {
    echo filler >>"$folder/Source"
    shows '^[1-9]' records connect-offset -c 1 -f '%o\n' -X isolation.level=read_uncommitted
}

part_groups() {
    check "kafka-consumer-groups describes a classic group"
    run "$binary" topic create shared --partitions 4
    start_member old classic
    group_consumes 1 "old old old old"
    run "${kafka_consumer_groups[@]}" --describe --group moving
    prints_count 4 '^moving +shared +[0-3] +1 +1 +0 .* old *$'
    group_has_type Classic

    check "a member with group.protocol=consumer upgrades the running group"
    start_member new consumer
    group_consumes 2 "new new old old"
    group_has_type Consumer
    run "${kafka_consumer_groups[@]}" --describe --group moving --members --verbose
    prints ' old +2 .* false *$'
    prints ' new +2 .* true *$'

    check "the group becomes classic again when that member leaves"
    stop TERM new
    group_consumes 3 "old old old old"
    group_has_type Classic

    check "the migration ends without a classic member, and each record was read once"
    start_member last consumer
    group_consumes 4 "last last old old"
    stop TERM old
    group_consumes 5 "last last last last"
    run "${kafka_consumer_groups[@]}" --describe --group moving --state
    prints ' uniform +Stable +1 *$'
    stop TERM last
    eventually is "$(printf '%s\n' {1..5}{0..3})" sorted grep -hE '^[0-9]+$' "$folder"/{old,new,last}.log

    check "kafka-consumer-groups resets and deletes a group of the consumer protocol"
    eventually shows 'state +Empty' chronik group describe moving
    run "${kafka_consumer_groups[@]}" --reset-offsets --group moving --topic shared --to-offset 2 --execute
    run "$binary" group describe moving
    prints_count 4 '^shared +[0-3] +2 +5 +3 '
    run "${kafka_consumer_groups[@]}" --delete --group moving
    prints 'was successful'
}

start_member() { # start_member NAME PROTOCOL
    start "$1" "${console_consumer[@]}" --topic shared --group moving --consumer-property "client.id=$1" \
        --consumer-property "group.protocol=$2" --consumer-property auto.commit.interval.ms=200
}

# group_consumes ROUND OWNERS: the partitions get these owners, who then read and commit one more record of each.
group_consumes() {
    local partition
    eventually is "$2" group_column 7
    for partition in 0 1 2 3; do run "$binary" produce shared --partition $partition <<<"$1$partition"; done
    eventually is "$1 $1 $1 $1" group_column 3
}

group_column() { chronik group describe moving | awk -v column="$1" '$1 == "shared" { print $column }' | sort | xargs; }

group_has_type() {
    run "${kafka_consumer_groups[@]}" --list --type
    prints "^moving +$1"
}

main "$@"
