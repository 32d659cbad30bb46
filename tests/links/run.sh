#!/usr/bin/env bash
# Migrates two brokers of Apache Kafka, with TLS, SCRAM and ACLs, to three nodes under load. It runs the `sh` blocks of docs/migrating.md.
#
#   tests/links/run.sh BINARY [PART…]        parts: 3.9 4.4 (default: both), which are Kafka's versions
#
# It installs what the suites in tests/clients do. The link's user can only read, so a link that wrote to Kafka would fail.
# The applications use a second listener without authentication.
set -u
links=$(cd "$(dirname "$0")" && pwd)
here=$links/../clients
. "$links/../clients/lib.sh"
. "$links/../launcher.sh"
binary=$(realpath -e "${1:?usage: run.sh BINARY [PART…]}") || exit 2
shift
[ $# -gt 0 ] || set -- 3.9 4.4
need kcat kcat
need curl curl
need_go
need_node_modules
need_python "python-$(cksum <"$here/python/requirements.txt" | cut -d' ' -f1)" -r "$here/python/requirements.txt"

. "$links/../clients/three-brokers.sh"
. "$links/guide.sh"
suite=links franz=$folder/bin/links
readers=(java librdkafka franz-go)
export CHRONIK_LINK_SOURCES_DIR=$folder/sources CHRONIK_ADMIN_TOKEN_FILE=$folder/token CHRONIK_ACLS_ENABLED=true CHRONIK_SUPER_USERS=User:ANONYMOUS
tries go -C "$here/go" mod download && go -C "$here/go" build -o "$folder/bin/" . ./links || exit 1
ln -s "$binary" "$folder/bin/chronik-server"
umask 077
cd "$folder" && mkdir sources && echo token-of-the-links-test >token && "$binary" certs init >/dev/null || exit 1

part_3.9() { is_kafka_4=false && migrate 3.9.1; }
part_4.4() { is_kafka_4=true && migrate 4.4.0; }

migrate() {
    KAFKA_VERSION=$1 kafka_lib=$cache/kafka-$1
    java[-1]="$kafka_lib/*"
    fetch_kafka
    start_kafka
    fill_kafka
    copy_definitions
    create_link
    copy_under_faults
    move_readers
    move_producer
    move_streams
    finish
}

start_kafka() {
    local id port
    check "Kafka $KAFKA_VERSION starts"
    port=$(free_ports 6)
    kafka=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)) secured=localhost:$((port + 3)) unused=127.0.0.1:$((port + 5))
    for id in 1 2; do
        cat >"kafka$id.properties" <<END
process.roles=broker
node.id=$id
controller.quorum.voters=1@127.0.0.1:$port
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:$((port + id)),SASL_SSL://localhost:$((port + 2 + id))
log.dirs=$folder/kafka$id
ssl.keystore.type=PEM
ssl.keystore.location=$folder/certs/server.pem
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
broker.session.timeout.ms=60000
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=100
log.cleaner.dedupe.buffer.size=4000000
transaction.state.log.min.isr=1
share.coordinator.state.topic.min.isr=1
END
        printf '%s.num.partitions=2\n%s.replication.factor=1\n' {offsets.topic,transaction.state.log,share.coordinator.state.topic}{,} >>"kafka$id.properties"
    done
    sed -i "s/^process.roles=.*/&,controller/; s|^listeners=\(.*\)|&,CONTROLLER://127.0.0.1:$port\nadvertised.listeners=\1|" kafka1.properties
    for id in 1 2; do
        run "${java[@]}" kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c "kafka$id.properties"
        start "kafka$id" "${java[@]}" kafka.Kafka "kafka$id.properties"
    done
    eventually in_kafka topic create orders streams-plaintext-input --partitions 3 --replication-factor 2 --if-not-exists
    for id in admin alice link; do echo "secret-of-$id" >"$id.password"; done
    for id in admin alice; do eventually in_kafka user create $id --password-file $id.password --if-not-exists; done
    credentials admin >admin.properties
    credentials alice >alice.properties
    credentials link >sources/kafka.properties
}

credentials() {
    printf '%s\n' "bootstrap.servers=$secured" security.protocol=SASL_SSL "ssl.truststore.location=$folder/certs/ca.pem" \
        sasl.mechanism=SCRAM-SHA-256 "sasl.username=$1" "sasl.password=secret-of-$1"
}

fill_kafka() {
    local name
    check "Kafka gets high leader epochs, producers, consumers, ACLs and a quota"
    # The mirrors begin at about epoch 15, because copy_definitions deletes a topic before them.
    for name in orders streams-plaintext-input; do eventually timeout 100 "$franz" elect "$kafka" $name 24; done
    eventually in_kafka topic create held trimmed jobs streams-wordcount-output _schemas --partitions 1 --if-not-exists
    start load "$franz" load "$kafka" orders
    start_readers "$kafka" before
    add_words "$kafka"
    start_streams "$kafka"
    run "$binary" acl create -b "$kafka" --principal alice --producer --topic orders
    run "$binary" acl create -b "$kafka" --principal alice --deny --operation read --topic wages- --prefixed
    run "$binary" quota create -b "$kafka" --user alice --producer-byte-rate 1234567
    for name in _schemas jobs; do run "$binary" produce -b "$kafka" $name <<<1; done

    check "Kafka gets an open transaction, and a log start inside a batch"
    run "$franz" commit "$kafka" held first
    run "$franz" open "$kafka" held second
    run "$binary" produce -b "$kafka" held <<<behind
    seq 0 99 >numbers
    run "$binary" produce -b "$kafka" trimmed -z lz4 <numbers
    run "$binary" topic trim -b "$kafka" trimmed --before-offset 37 --yes
    eventually shows '^offset=0 records=100 ' batches trimmed

    check "Kafka compacts: it leaves gaps and tombstones, and a batch without records"
    CHRONIK_SERVER=$binary broker=$kafka compacted_topic long
    local compact=(--partitions 1 --config cleanup.policy=compact --config segment.ms=100 --config min.cleanable.dirty.ratio=0)
    run "$binary" topic create -b "$kafka" table "${compact[@]}"
    run "$binary" topic create -b "$kafka" ledger "${compact[@]}" --config delete.retention.ms=100
    run "$binary" produce -b "$kafka" table -k = -Z -z gzip < <(printf '%s\n' a=1 b=1 c=1 d=1 b= a=2 d=)
    run "$franz" commit "$kafka" ledger key
    run "$binary" produce -b "$kafka" ledger -k = <<<key=newer
    # Kafka keeps the header of a producer's last batch. Since 4.0, that is the marker.
    eventually shows "records=0 .*marker=$is_kafka_4" after_append ledger batches ledger
    eventually is "2 c 1,4 b -1,5 a 1,6 d -1," after_append table head_of table

    $is_kafka_4 || return 0
    check "a share group finishes jobs in Kafka"
    run "$binary" group config -b "$kafka" workers share.auto.offset.reset=earliest
    run "$binary" produce -b "$kafka" jobs < <(seq 2 40)
    run "$binary" consume -b "$kafka" jobs --share-group workers --count 40
    # Kafka stores a new start offset only with the next acknowledgement.
    run "$binary" produce -b "$kafka" jobs <<<41
    run "$binary" consume -b "$kafka" jobs --share-group workers --count 1
    run "$binary" produce -b "$kafka" jobs < <(seq 42 100)
    eventually shows '^jobs +0 +40 ' in_kafka group describe workers
}

# It deletes all that it has created, which the link would copy too.
copy_definitions() {
    local flags=(--skip subjects) place
    check "definitions go from Kafka to the cluster, and changes go back"
    cat >git.toml <<'END'
topics = [{ name = "git-a", partitions = 2, replication_factor = 2, config = { "retention.ms" = "36h", "min.cleanable.dirty.ratio" = ".50" } }]
quotas = [{ user = "git-u", default_client_id = true, producer_byte_rate = "1MB" }, { user = "git-v", request_percentage = 12.5 }]
acls = [{ principal = "eve", permission = "deny", operations = ["read", "write"], resource = "topic", name = "git-", pattern = "prefixed" }]
END
    if $is_kafka_4; then echo 'groups = [{ name = "git-g", config."share.auto.offset.reset" = "earliest" }]' >>git.toml; fi
    run "$binary" apply git.toml -b "$kafka"
    eventually in_kafka diff git.toml
    in_kafka export "${flags[@]}" --prefix git- >kafka.toml 2>"$out" || wrong "the export has failed"
    run "$binary" apply kafka.toml
    eventually chronik diff git.toml
    run "$binary" topic alter git-a --partitions 3 --config segment.bytes=64MiB
    eventually shows 'partitions = 3' chronik export --only topics
    chronik export "${flags[@]}" --prefix git- >here.toml
    run "$binary" apply here.toml -b "$kafka"
    prints '^2 changes applied'
    eventually in_kafka diff here.toml
    { echo '[scope]' && printf '%s = ["git-*"]\n' topics groups acls quotas user_groups; } >scope.toml
    for place in "$kafka" "$brokers"; do
        run "$binary" apply scope.toml --prune --yes -b "$place"
        prints '^- topic git-a'
        eventually chronik diff scope.toml -b "$place"
    done
}

create_link() {
    check "a wrong address, CA or password, or a missing permission, gives one message"
    # Kafka's first TLS handshake and login can take longer than a command waits.
    eventually "$binary" topic list -b "$secured" --command-config admin.properties
    step 1
    eventually shows 'streams-plaintext-input' chronik link create kafka --dry-run
    run "$binary" certs init --dir other
    rejects "s/$secured/$unused/" "$unused.*refused"
    rejects s,/certs/,/other/, 'certificate'
    rejects s/secret-of/guess-of/ 'login has failed.*invalid credentials'
    credentials alice >sources/wrong.properties
    run "$binary" link create wrong --dry-run
    prints_count 1 '^warning: .*orders.*(Read|DescribeConfigs)'
    eventually is "no links" chronik link status

    check "the link is created, and copy-access copies ACLs and quotas"
    step 2
    prints_count 2 '^warning'
    prints_count 2 '^warning: .*ACLs.*copy-access'
    step 3
    prints 'no password here.*: admin,alice,link$'
    eventually is "$(in_kafka acl list)" chronik acl list
    eventually shows 'alice.*(1234567|1\.2)' chronik quota list
}

# rejects SED_SCRIPT REGEX: for a link whose file has this mistake.
rejects() {
    sed "$1" sources/kafka.properties >sources/wrong.properties
    fails "$binary" link create wrong
    prints_count 1 '^error: '
    prints "^error: .*$2"
}

copy_under_faults() {
    local node topic
    check "the link catches up, although each node is killed and Kafka elects leaders"
    for node in 1 2 3; do
        eventually copies
        stop KILL "broker$node"
        run "$franz" elect "$kafka" orders $((12 + node))
        eventually copies
        start_node $node
        eventually is_ready $node
    done

    check "the link names a permission that is revoked, and catches up when it is back"
    local denial=(--principal link --deny --operation read --topic orders -b "$kafka")
    run "$binary" acl create "${denial[@]}"
    eventually link_fails '^error: link kafka: .*orders.*Read'
    run "$binary" acl delete "${denial[@]}" --yes
    start watch env "PATH=$folder/bin:$PATH" bash -c "exec $(block 4)"
    eventually grep -E '^kafka: [0-9]+ mirrors, lag [0-9]+, caught up; [0-9]+ of [0-9]+ groups can move or have moved$' watch.log
    stop TERM watch
    eventually copies

    check "mirrors have Kafka's records at the same offsets, with both isolation levels"
    for topic in held trimmed table ledger long; do eventually is_equal $topic; done
    eventually is first records held -f '%k\n'
    eventually is "$(seq 37 99)" records trimmed

    check "KafkaJS and kafka-go read compacted mirrors"
    for topic in "long 0 2 3" "table 2 4 5"; do
        run env NODE_PATH="$modules/node_modules" node "$here/node/offsets.js" "${nodes[1]}" "${topic%% *}"
        prints "^offsets: ${topic#* }\$"
        run bin/clients offsets "${nodes[1]}" "${topic%% *}"
        prints "^offsets: \[${topic#* }\]\$"
    done
}

link_fails() { ! chronik link status >found 2>&1 && cat found && grep -Eq -- "$1" found; }

# Succeeds once the mirror has what the load writes after this call.
copies() {
    local last
    last=$(tail -n 1 load.log | tr -dc 0-9)
    for _ in {1..20}; do
        [ "$(records orders -X isolation.level=read_uncommitted -f '%h\n' -o -30 | tr -dc '0-9\n' | sort -n | tail -n 1)" -gt "$last" ] && return
        sleep 0.5
    done
    tail -n 3 load.log && chronik link status && false
}

move_readers() {
    local name ours theirs
    check "the groups that only read move while the producer writes to Kafka"
    for name in "${readers[@]}"; do eventually grep -q ^order- "before-$name.log"; done
    eventually shows '^java +active' chronik link status
    stop TERM 'before-*'
    for name in "${readers[@]}"; do
        eventually shows "^$name +can_move" chronik link status
        read -r _ theirs < <("$franz" epochs "$kafka" orders "$name")
        read -r ours _ < <("$franz" epochs "$brokers" orders "$name")
        [ "$theirs" -gt "$ours" ] || wrong "the epoch $theirs of the offset of $name is not above our epoch $ours"
    done
    step 5
    start_readers "$brokers" after
    for name in "${readers[@]}"; do
        eventually grep -q ^order- "after-$name.log"
        eventually shows "^$name +moved" chronik link status
    done
}

start_readers() { # start_readers BROKERS PREFIX
    start "$2-java" "${java[@]}" "$tools.consumer.ConsoleConsumer" --bootstrap-server "$1" --topic orders --group java \
        --from-beginning --isolation-level read_committed
    start "$2-librdkafka" "$venv/bin/python" "$links/consume.py" "$1" orders librdkafka
    start "$2-franz-go" "$franz" consume "$1" orders franz-go
}

move_producer() {
    local name
    check "a promotion waits for the producer, and then has every record of each codec"
    fails "$binary" link promote kafka --topic orders --timeout 1s
    prints '^error: the promotion is not finished: .*orders'
    stop TERM load || wrong "the producer has failed: $(tail -n 3 load.log)"
    run "$binary" acl create -b "$kafka" --principal '*' --deny --operation write --topic orders
    step 6
    batches orders >"$out"
    for name in 0 1 2 3 4; do prints "codec=$name marker=false"; done
    is_equal orders >"$out" 2>&1 || wrong "the promoted topic differs"
    fails "$binary" produce orders -b "$secured" --command-config alice.properties <<<late
    prints '[Aa]uthoriz|AUTHORIZ'

    check "each group reads every committed record once, from Kafka, from the mirror and from the promoted topic"
    start load "$franz" load "$brokers" orders
    eventually grep -q 'round 10' load.log
    stop TERM load || wrong "the producer has failed: $(tail -n 3 load.log)"
    eventually is "" open_transactions
    records orders | sort >expected
    for name in "${readers[@]}"; do eventually has_read_all "$name"; done
    stop TERM 'after-*'
}

open_transactions() { chronik transaction list | awk '/Ongoing|Prepare/'; }
has_read_all() { grep -h ^order- {before,after}-"$1".log | sort | diff expected -; }

move_streams() {
    local topics
    check "Kafka Streams counts exactly once across the move"
    brokers=$kafka eventually is "$(seq 100)" counts streams-wordcount-output blue
    add_words "$kafka"
    stop TERM streams
    add_words "$kafka"
    eventually shows '^words +can_move' chronik link status
    topics=$(awk '/^words-/ { printf "%s,", $1 }' "$out")
    run "$binary" link promote kafka --topic "${topics}streams-wordcount-output"
    prints '^3 topics promoted'
    # With one version the application keeps its state, and with the other it restores it from the copied changelog.
    if $is_kafka_4; then rm -r state; fi
    start_streams "$brokers"
    add_words "$kafka"
    eventually is "$(seq 400)" counts streams-wordcount-output blue
    eventually is "$(seq 400)" counts streams-wordcount-output red
    stop KILL streams
}

add_words() { run "$binary" produce -b "$1" streams-plaintext-input --partition 0 < <(printf 'red blue\n%.0s' {1..100}); }

start_streams() {
    printf '%s\n' "bootstrap.servers=$1" application.id=words processing.guarantee=exactly_once_v2 "state.dir=$folder/state" \
        session.timeout.ms=10000 >streams.properties
    start streams "${java[@]}" org.apache.kafka.streams.examples.wordcount.WordCountDemo streams.properties
}

finish() {
    local name
    check "a promotion waits for an open transaction"
    fails "$binary" link promote kafka --topic held --timeout 2s
    prints '^error: the promotion is not finished: .*transaction'
    run "$franz" commit "$kafka" held third

    check "the remaining topics are promoted, and the link is deleted"
    run "$binary" produce -b "$kafka" _schemas <<<last
    step 7
    for name in _schemas held trimmed table ledger long jobs; do is_equal $name >"$out" 2>&1 || wrong "the topic $name differs"; done
    eventually is $'first\n\nthird' records held -f '%k\n'
    step 8
    [ -z "$(block 9)" ] || wrong "this script does not run all blocks of $page"

    if $is_kafka_4; then
        check "the share group continues at its start offset"
        run "$binary" consume jobs --share-group workers --count 60
        [ "$(grep -E '^[0-9]+$' "$out")" = "$(seq 41 100)" ] || wrong "expected the jobs 41 to 100"
    fi

    check "all nodes have survived, and start again without data"
    for name in 1 2 3; do eventually is_ready $name; done
    stop KILL
    rm -r broker[123] kafka[12] state other
    for name in 1 2 3; do start_node $name; done
    for name in 1 2 3; do eventually is_ready $name; done
}

in_kafka() { chronik "$@" -b "$kafka"; }
batches() { "$franz" batches kafka[12]/"$1"-*/*.log; }
head_of() { brokers=$kafka records "$1" -c 4 -f '%o %k %S,' && echo; }

# after_append TOPIC COMMAND…: the newest segment is never compacted, and an append closes it.
after_append() { in_kafka produce "$1" -k = <<<"filler-$(date +%s%N)=x" && "${@:2}"; }

# is_equal TOPIC: in Kafka and here, and not empty.
is_equal() {
    local level
    for level in read_committed read_uncommitted; do
        local options=("$1" -X "isolation.level=$level" -X check.crcs=true -f '%p %o %T %k %S %h %s\n')
        brokers=$kafka records "${options[@]}" >theirs && records "${options[@]}" >ours || return
        [ -s theirs ] && diff <(sort theirs) <(sort ours) || return
    done
}

main "$@"
