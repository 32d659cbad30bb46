#!/usr/bin/env bash
# Apache Kafka's own programs for share groups and streams groups, unchanged, against three brokers on free ports.
#
#   tests/clients/queues.sh BINARY [PART…]        parts: tools failover ordered streams (default: all)
#
# It installs what exactly-once.sh does.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
. "$here/../launcher.sh"
binary=${1:?usage: queues.sh BINARY [PART…]}
shift
[ $# -gt 0 ] || set -- tools failover ordered streams
need kcat kcat
need curl curl
need_java
fetch_kafka

. "$here/three-brokers.sh"
share_groups=("${java[@]}" "$tools.consumer.group.ShareGroupCommand" --bootstrap-server "$brokers" --timeout 60000)
streams_groups=("${java[@]}" "$tools.streams.StreamsGroupCommand" --bootstrap-server "$brokers" --timeout 60000)

part_tools() {
    check "ConsoleShareConsumer gets each record once"
    run "$binary" topic create jobs --partitions 3
    run "$binary" produce jobs < <(seq 1000)
    run "$binary" group config console share.auto.offset.reset=earliest
    run "${java[@]}" "$tools.consumer.ConsoleShareConsumer" --bootstrap-server "$brokers" --topic jobs --group console --max-messages 1000
    [ "$(grep -E '^[0-9]+$' "$out" | sort -n)" = "$(seq 1000)" ] || wrong "expected each number once"

    check "kafka-share-groups describes, resets and deletes the group"
    run "${share_groups[@]}" --describe --group console
    prints_count 3 '^console +jobs +[0-2] +[0-9]+ +0 *$'
    run "${share_groups[@]}" --reset-offsets --group console --topic jobs --to-earliest --execute
    prints_count 3 '^console +jobs +[0-2] +0 *$'
    run "${share_groups[@]}" --delete --group console
    prints 'was successful'
}

part_failover() {
    local node
    check "the worker of the manual finishes every job, although each broker is killed once"
    manual_worker >"$folder/Worker.java"
    run "$binary" topic create orders --partitions 3
    run "$binary" topic create dlq.orders --config errors.deadletterqueue.group.enable=true
    run "$binary" group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.orders \
        errors.deadletterqueue.copy.record.enable=true
    start worker "${java[@]}" "$folder/Worker.java" "$brokers"
    for node in 1 2 3; do
        run "$binary" produce orders < <(seq $((node * 1000 - 999)) $((node * 1000)) && echo "broken-$node")
        stop KILL "broker$node"
        eventually is "$(seq $((node * 1000)))" finished
        start_node $node
        eventually is_ready $node
    done
    eventually is "$(printf 'broken-%s\n' 1 2 3)" dead_letters
    stop TERM worker
}

part_ordered() {
    local name
    check "three workers of the manual keep the order of each key in one partition, while a fourth releases records"
    manual_worker | sed 's/"workers"/"accounts"/; s/"orders"/"transfers"/' >"$folder/Ordered.java"
    sed 's/isValid = .*;/isValid = record.deliveryCount().get() > 1;/; s/REJECT/RELEASE/' "$folder/Ordered.java" >"$folder/Failing.java"
    run "$binary" topic create transfers --partitions 1
    run "$binary" group config accounts share.auto.offset.reset=earliest share.key.ordering.enable=true share.retry.backoff.ms=20
    for name in Ordered.1 Ordered.2 Ordered.3 Failing.4; do
        # All append to one file, which so has the order of their work.
        # shellcheck disable=SC2016
        start $name bash -c 'exec "${@:2}" >>"$1"' - "$folder/transfers" "${java[@]}" "$folder/${name%.*}.java" "$brokers"
    done
    eventually shows 'members +4' chronik group describe accounts
    run "$binary" produce transfers -k : --compression zstd < <(seq 3000 | awk '{print $1 % 20 ":" $1}')
    eventually is "$(seq 3000 | by_key)" transferred
    for name in Ordered.1 Ordered.2 Ordered.3 Failing.4; do stop TERM $name; done
}

manual_worker() { sed -n '/^...java$/,/^}$/p' "$here/../../docs/queues.md" | tail -n +2; }
by_key() { awk '{print $1 % 20, $1}' | sort -sn -k1,1; }
transferred() { sed -n 's/^order //p' "$folder/transfers" | by_key; }
finished() { sed -n 's/^order //p' "$folder/worker.log" | sort -nu; }
dead_letters() { records dlq.orders | sort -u; }

part_streams() {
    local name
    check "WordCountDemo counts with group.protocol=streams, and goes on after its classic run"
    run "$binary" topic create streams-plaintext-input streams-wordcount-output --partitions 2
    run "$binary" produce streams-plaintext-input < <(printf 'red blue\n%.0s' {1..100})
    start_demo classic classic
    eventually is "$(seq 100)" counts streams-wordcount-output blue
    stop TERM classic
    run "$binary" group config words streams.num.standby.replicas=1
    eventually shows 'state +Empty' chronik group describe words
    for name in a b; do start_demo $name streams; done
    run "$binary" produce streams-plaintext-input < <(printf 'red blue\n%.0s' {1..100})
    eventually is "$(seq 200)" counts streams-wordcount-output blue

    check "kafka-streams-groups shows active and standby tasks of both members"
    eventually shows 'members +2' chronik group describe words
    eventually shows 'state +Stable' chronik group describe words
    run "${streams_groups[@]}" --describe --group words --members
    prints_count 2 'ACTIVE: .*STANDBY: '

    check "one member takes over from the other, while a broker is down"
    stop TERM a
    stop KILL broker1
    run "$binary" produce streams-plaintext-input < <(printf 'red blue\n%.0s' {1..100})
    eventually is "$(seq 300)" counts streams-wordcount-output red
    eventually is "$(seq 300)" counts streams-wordcount-output blue
    start_node 1
    stop TERM b
}

# start_demo NAME PROTOCOL
start_demo() {
    cat >"$folder/$1.properties" <<END
bootstrap.servers=$brokers
application.id=words
group.protocol=$2
processing.guarantee=exactly_once_v2
state.dir=$folder/state-$1
END
    [ "$2" = streams ] || echo session.timeout.ms=6000 >>"$folder/$1.properties"
    start "$1" "${java[@]}" org.apache.kafka.streams.examples.wordcount.WordCountDemo "$folder/$1.properties"
}

main "$@"
