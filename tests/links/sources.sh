#!/usr/bin/env bash
# Follows docs/migrating.md against different sources, while an application keeps using them.
#
#   tests/links/sources.sh BINARY [PART…]        default: all parts
#
# unprotected  Kafka 4.4 without an authorizer
# open         Kafka 4.4 with allow.everyone.if.no.acl.found, and one topic that has an ACL
# closed       three brokers of Kafka 2.8 with ZooKeeper, each of which restarts during the copy
set -u
links=$(cd "$(dirname "$0")" && pwd)
here=$links/../clients
. "$links/../clients/lib.sh"
. "$links/../launcher.sh"
binary=$(realpath -e "${1:?usage: sources.sh BINARY [PART…]}") || exit 2
shift
[ $# -gt 0 ] || set -- unprotected open closed
need kcat kcat
need curl curl
. "$links/../clients/three-brokers.sh"
. "$links/guide.sh"
export CHRONIK_LINK_SOURCES_DIR=$folder/sources CHRONIK_ADMIN_TOKEN_FILE=$folder/token CHRONIK_ACLS_ENABLED=true CHRONIK_SUPER_USERS=User:ANONYMOUS
umask 077
cd "$folder" && mkdir bin sources && ln -s "$binary" bin/chronik-server && echo token-of-the-links-test >token || exit 1

part_unprotected() {
    start_kraft
    fill
    migrate open
}

part_open() {
    start_kraft authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer allow.everyone.if.no.acl.found=true
    fill
    run "$binary" acl create -b "$kafka" --principal payroll --operation read --topic wages
    migrate open
}

part_closed() {
    local id
    use_kafka 2.8.2
    printf '%s\n' "dataDir=$folder/kafka0" "clientPort=$port" clientPortAddress=127.0.0.1 admin.enableServer=false >zookeeper.properties
    start kafka0 "${java[@]}" org.apache.zookeeper.server.ZooKeeperServerMain zookeeper.properties
    for id in 1 2 3; do
        configure $id "zookeeper.connect=127.0.0.1:$port" zookeeper.connection.timeout.ms=90000 {default,offsets.topic}.replication.factor=3 \
            authorizer.class.name=kafka.security.authorizer.AclAuthorizer
        start_kafka $id
    done
    fill
    run "$binary" acl create -b "$kafka" --principal shop --producer --consumer --topic orders --group billing
    run "$binary" acl create -b "$kafka" --principal shop --operation idempotent_write --cluster
    migrate closed 1 2 3
}

use_kafka() {
    check "Kafka $1 starts, and gets users and topics"
    KAFKA_VERSION=$1 kafka_lib=$cache/kafka-$1
    java[-1]="$kafka_lib/*"
    fetch_kafka
    port=$(free_ports 7)
    kafka=127.0.0.1:$((port + 1)) secured=127.0.0.1:$((port + 4))
}

configure() { # configure ID PROPERTY…
    local listeners=PLAINTEXT://127.0.0.1:$((port + $1)),SASL_PLAINTEXT://127.0.0.1:$((port + 3 + $1))
    printf '%s\n' "broker.id=$1" {,advertised.}"listeners=$listeners" "log.dirs=$folder/kafka$1" sasl.enabled.mechanisms=SCRAM-SHA-256 \
        "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;" \
        "super.users=User:ANONYMOUS;User:admin" group.initial.rebalance.delay.ms=0 log.cleaner.dedupe.buffer.size=4000000 \
        offsets.topic.num.partitions=2 "${@:2}" >"kafka$1.properties"
}

start_kafka() { start "kafka$1" "${java[@]}" kafka.Kafka "kafka$1.properties"; }

start_kraft() {
    use_kafka 4.4.0
    configure 1 process.roles=broker,controller node.id=1 "controller.quorum.voters=1@127.0.0.1:$port" controller.listener.names=CONTROLLER \
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
        offsets.topic.replication.factor=1 broker.session.timeout.ms=60000 "$@"
    sed -i "s|^listeners=.*|&,CONTROLLER://127.0.0.1:$port|" kafka1.properties
    run "${java[@]}" kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c kafka1.properties
    start_kafka 1
}

fill() {
    local user
    eventually chronik topic create -b "$kafka" orders wages --partitions 3 --if-not-exists
    for user in admin shop alice link; do
        echo "secret-of-$user" >$user.password
        printf '%s\n' "bootstrap.servers=$secured" security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-256 \
            sasl.username=$user "sasl.password=\${dir:$folder:$user.password}" >$user.properties
    done
    mv link.properties sources/kafka.properties
    # With ZooKeeper, at least one of these addresses is not the controller's.
    run "$binary" user create admin --password-file admin.password -b "$kafka"
    run "$binary" user create shop --password-file shop.password -b "127.0.0.1:$((port + 2)),$kafka"
    run "$binary" produce -b "$kafka" wages <<<secret
    shop=(-b "$secured" --command-config shop.properties)
}

# The producer and the consumer exit at the first denial.
application_works() {
    echo "order-$((++orders))" >>orders
    eventually grep -qx "order-$orders" consumer.log
}

migrate() { # migrate ACCESS [BROKER_TO_RESTART…]
    local id
    check "the application keeps producing and consuming through the first steps"
    orders=0
    : >orders
    eventually shows orders chronik topic list "${shop[@]}"
    # shellcheck disable=SC2016
    start producer bash -c 'exec "$@" < <(tail -n +1 -f -s 0.1 --pid=$$ orders)' - "$binary" produce orders "${shop[@]}"
    start consumer "$binary" consume orders --group billing --from-beginning "${shop[@]}"
    application_works
    step 1
    prints "topics without ACLs are $1\$"
    application_works
    eventually shows 'mirrors: orders, wages$' chronik link create kafka --dry-run
    step 2
    prints 'with all replicas; .* are free$'
    step 3
    application_works
    for id in "${@:2}"; do
        eventually is_in_sync
        stop TERM "kafka$id"
        application_works
        start_kafka "$id"
    done
    eventually is_in_sync

    check "the group moves, and reads each record once"
    eventually shows '^billing +active' chronik link status
    stop TERM consumer
    eventually shows '^billing +can_move' chronik link status
    step 5
    stop TERM producer
    run "$binary" produce orders "${shop[@]}" <<<last
    for id in 6 7 8; do step $id; done
    eventually is last chronik consume orders --group billing --until-end
    eventually is secret records wages
    eventually is "$(brokers=$kafka sorted records orders -f '%p %o %s\n')" sorted records orders -f '%p %o %s\n'
    eventually shows 'message.timestamp.after.max.ms' chronik topic describe orders
    stop KILL 'kafka*'
    run "$binary" topic delete orders wages --yes
    run "$binary" user delete alice --yes
    rm -r kafka[0-3] consumer.log
}

is_in_sync() { kcat -L -b "$kafka" | awk '/partition [0-9]/ { seen = 1; if (length($6) != length($8) + 1) lags = 1 } END { exit lags || !seen }'; }

main "$@"
