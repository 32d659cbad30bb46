#!/usr/bin/env bash
# Logins with GSSAPI against MIT's KDC. The broker and Apache Kafka get the same server.properties, and must behave alike.
#
#   tests/security/kerberos.sh BINARY
#
# Installs, when missing: MIT Kerberos, Cyrus SASL's plugin for it, faketime, kcat and Debian's kafka-python. Everything runs in its own namespaces.
set -u
here=$(cd "$(dirname "$0")/../clients" && pwd)
COMMAND_SECONDS=${COMMAND_SECONDS:-90}
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
# shellcheck source=tests/launcher.sh
. "$here/../launcher.sh"
binary=$(realpath -e "${1:?usage: kerberos.sh BINARY}") || exit 2
if [ $$ != 1 ]; then
    for pair in krb5kdc:krb5-kdc kadmin.local:krb5-admin-server kinit:krb5-user faketime:faketime kcat:kcat; do
        need "${pair%:*}" "${pair#*:}"
    done
    compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' >/dev/null || install_package libsasl2-modules-gssapi-mit
    /usr/bin/python3 -c 'import kafka' 2>/dev/null || install_package python3-kafka
    /usr/bin/python3 -c 'import gssapi' 2>/dev/null || install_package python3-gssapi
    fetch_kafka
    folder=$(mktemp -d)
    trap 'rm -rf "$folder" "$out"' EXIT
    in_namespaces "$0" "$binary" "$folder"
    exit
fi
folder=$2
ip link set lo up && cd "$folder" || exit 1
umask 077
export KRB5_CONFIG=$folder/krb5.conf KRB5_KDC_PROFILE=$folder/krb5.conf KRB5CCNAME=$folder/tickets KRB5RCACHEDIR=$folder

java=(java -Xmx384M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData "-Djava.security.krb5.conf=$KRB5_CONFIG" -cp "$kafka_lib/*")
tools=org.apache.kafka.tools
module='com.sun.security.auth.module.Krb5LoginModule required'
# Each has a PLAINTEXT listener for the administrator on the next port.
ours=localhost:9092 kafka=localhost:9192
small=(--shards 2 --wal-budget-bytes 128MiB)
gssapi=(--listeners SASL_PLAINTEXT://127.0.0.1:9292 --advertised-addr localhost --sasl-enabled-mechanisms GSSAPI "${small[@]}")

# Principals, and the users that the rules of `configure` make of them. Those with - cannot log in.
names='alice@HOME alice
backup/host.example@HOME backup
Bob@AWAY bob
svc-pay@HOME PAY_SVC
app/a.b.c@AWAY app-a_b_c
job/a.b.c@HOME job-a_b.c
ops/admin@HOME admin
alice/admin@AWAY -
raw/host@HOME -
alice/a/b@HOME -'

configure() { # configure PORT PROPERTY…
    printf '%s\n' node.id=1 sasl.enabled.mechanisms=GSSAPI sasl.kerberos.service.name=kafka \
        "listeners=SASL_PLAINTEXT://127.0.0.1:$1,PLAINTEXT://127.0.0.1:$(($1 + 1)),CONTROLLER://127.0.0.1:$(($1 + 2))" \
        "advertised.listeners=SASL_PLAINTEXT://localhost:$1,PLAINTEXT://localhost:$(($1 + 1))" \
        process.roles=broker,controller controller.listener.names=CONTROLLER "controller.quorum.voters=1@127.0.0.1:$(($1 + 2))" \
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer 'super.users=User:ANONYMOUS;User:link' \
        offsets.topic.{replication.factor,num.partitions}=1 group.initial.rebalance.delay.ms=0 \
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=$module useKeyTab=true storeKey=true \\" \
        "    keyTab=\"$folder/kafka.keytab\" principal=\"kafka/localhost@HOME\";" "${@:2}"
    cat <<'END'
sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*@AWAY)s/@.*///L,\
    RULE:[1:$1](svc-.*)s/svc-(.*)/$1_svc/U,\
    RULE:[2:$1-$2](app-.*)s/\\./_/g,\
    RULE:[2:$1-$2](job-.*)s/\\./_/,\
    RULE:[2:$2@$0](admin@HOME)s/@HOME//,\
    RULE:[2:$1@$0](raw@.*),\
    RULE:[1:$1](lic)s/lic/partial-match/,\
    DEFAULT
END
}

logs() { await_log "$1" "$2" || wrong "expected a log line like: $2"; }

# eventually REGEX COMMAND…: repeats the command until it prints such a line.
eventually() {
    local deadline=$((SECONDS + COMMAND_SECONDS))
    command_line=${*:2}
    until timeout "$COMMAND_SECONDS" "${@:2}" >"$out" 2>&1 && grep -Eq -- "$1" "$out" || [ $SECONDS -ge $deadline ]; do sleep 0.3; done
    prints "$1"
}

# principal NAME@REALM KEYTAB [OPTION…]
principal() {
    run kadmin.local -r "${1#*@}" addprinc -randkey "${@:3}" "$1"
    run kadmin.local -r "${1#*@}" ktadd -k "$2" "$1"
}

# client FILE PROPERTY…
client() { printf '%s\n' security.protocol=SASL_PLAINTEXT "${@:2}" >"$1"; }

# ticket [KINIT_OPTION…]: alice's ticket cache gets a new ticket for the brokers.
ticket() {
    run kinit -k -t users.keytab "$@" alice
    run kvno kafka/localhost
}

check "a KDC serves two realms, of which HOME trusts AWAY"
cat >krb5.conf <<END
[libdefaults]
default_realm = HOME
dns_lookup_kdc = false
dns_canonicalize_hostname = false
qualify_shortname = ""
[domain_realm]
localhost = HOME
[kdcdefaults]
kdc_listen = 127.0.0.1:88
kdc_tcp_listen = 127.0.0.1:88
[logging]
kdc = STDERR
[realms]
END
for realm in HOME AWAY; do
    printf '%s\n' "$realm = {" 'kdc = 127.0.0.1' "database_name = $folder/$realm" "key_stash_file = $folder/$realm.stash" '}' >>krb5.conf
    run kdb5_util -r $realm -P confidential create -s
    run kadmin.local -r $realm addprinc -pw confidential krbtgt/HOME@AWAY
done
while read -r name _; do principal "$name" users.keytab +requires_preauth; done <<<"$names"
principal link@HOME link.keytab -maxlife 10sec
for service in kafka HTTP; do principal $service/localhost@HOME kafka.keytab; done
start kdc krb5kdc -n -r HOME -r AWAY
logs kdc 'commencing operation'

# Java's files have no sasl.mechanism, because GSSAPI is its default.
client keytab.java "sasl.jaas.config=$module useKeyTab=true keyTab=\"users.keytab\" principal=\"alice@HOME\" serviceName=kafka;"
client cache.java sasl.kerberos.service.name=kafka "sasl.jaas.config=$module useTicketCache=true ticketCache=\"$folder/other-tickets\";"
client keytab.kcat sasl.mechanisms=GSSAPI sasl.kerberos.{service.name=kafka,keytab=users.keytab,principal=alice@HOME}
client cache.kcat sasl.mechanisms=GSSAPI sasl.kerberos.min.time.before.relogin=0
list=("$binary" topic list --command-config cache.kcat -b)

check "the broker and Apache Kafka start with the same Kerberos settings"
mkdir sources && echo admin-token-is-confidential >token
configure 9192 "log.dirs=$folder/kafka" connections.max.reauth.ms=10000 broker.session.timeout.ms=60000 >kafka.properties
configure 9092 >server.properties
run "${java[@]}" kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c kafka.properties
start kafka "${java[@]}" kafka.Kafka kafka.properties
start_broker node --config server.properties --link-sources-dir sources --admin-port 9095 --admin-token-file token "${small[@]}"
await_ready node || exit 1
for port in 9093 9193; do
    eventually orders "$binary" topic create orders -b localhost:$port --if-not-exists
    run "$binary" acl create -b localhost:$port --principal alice --producer --consumer --topic orders --group kcat --group java
    while read -r _ user; do
        [ "$user" != - ] || continue
        run "$binary" topic create "of-$user" -b localhost:$port
        run "$binary" acl create -b localhost:$port --principal "$user" --operation describe --topic "of-$user"
    done <<<"$names"
done

for broker in kafka ours; do
    check "$broker: the rules give each principal its name, and ACLs apply to that"
    while read -r name user; do
        run kinit -k -t users.keytab "$name"
        if [ "$user" = - ]; then
            run kvno kafka/localhost@HOME
            fails "${list[@]}" ${!broker}
            if [ $broker = kafka ]; then prints 'closed the connection'; else prints 'no rule in .*principal.to.local.rules'; fi
        else
            eventually "^of-$user\$" "${list[@]}" ${!broker}
            prints_count 1 '^of-'
        fi
    done <<<"$names"

    check "$broker: our commands log in with a keytab and with a ticket cache, in both spellings"
    run kdestroy
    rm -f other-tickets
    for file in cache.{java,kcat}; do
        fails "$binary" topic list -b ${!broker} --command-config "$file"
        prints 'there is no ticket; run kinit'
    done
    run kinit -k -t users.keytab -c other-tickets alice
    for file in keytab.java keytab.kcat cache.java; do
        run "$binary" produce orders -b ${!broker} --command-config $file <<<$file
    done
    ticket
    run "$binary" consume orders --from-beginning --until-end -b ${!broker} --command-config cache.kcat
    prints_count 3 '^(keytab|cache)\.(java|kcat)$'

    check "$broker: kafka-python 2.0 logs in with tokens that have no header"
    run /usr/bin/python3 -c 'import sys, kafka
print(*kafka.KafkaConsumer(bootstrap_servers=sys.argv[1], security_protocol="SASL_PLAINTEXT", sasl_mechanism="GSSAPI").topics())' ${!broker}
    prints orders
done
logs node 'login on SASL_PLAINTEXT failed: no rule .*alice/admin@AWAY'

check "a command exits without the library's destructors, which abort a thread that still uses it"
run env LD_DEBUG=files "${list[@]}" $ours
prints 'calling init: .*libkrb5support'
prints '^orders'
lacks 'calling fini: .*libkrb5support'

check "Java and kcat produce and consume, as far as the ACLs allow"
run kdestroy
run kcat -b $ours -F keytab.kcat -P -t orders <<<'by kcat'
run "${java[@]}" $tools.ConsoleProducer --bootstrap-server $ours --producer.config keytab.java --topic orders <<<'by Java'
run kcat -b $ours -F cache.kcat -G kcat -o beginning -e orders
prints_count 2 '^by (kcat|Java)$'
run "${java[@]}" $tools.consumer.ConsoleConsumer --bootstrap-server $ours --consumer.config cache.java --topic orders \
    --group java --from-beginning --max-messages 5
prints_count 2 '^by (kcat|Java)$'
fails kcat -b $ours -F cache.kcat -P -t of-alice <<<denied
prints 'Topic authorization failed'

check "a link copies a topic from Kafka, and gets new tickets when its own expire"
client sources/old.properties bootstrap.servers=$kafka sasl.mechanism=GSSAPI sasl.kerberos.service.name=kafka \
    "sasl.jaas.config=$module useKeyTab=true keyTab=\"$folder/link.keytab\" principal=\"link@HOME\";"
copy=("$binary" consume of-bob --from-beginning --until-end -b localhost:9093)
run "$binary" topic delete of-bob --yes -b localhost:9093
run "$binary" produce of-bob -b localhost:9193 <<<early
run env CHRONIK_ADMIN_TOKEN_FILE=token "$binary" link create old --topics of-bob -b localhost:9095
eventually '^early$' "${copy[@]}"
# Both the ticket and the session last 10 seconds.
sleep 12
run "$binary" produce of-bob -b localhost:9193 <<<late
eventually '^late$' "${copy[@]}"
run test "$(grep -c 'ISSUE: .* link@HOME for krbtgt' kdc.log)" -ge 2
stop KILL kafka

check "a broker without a principal rejects tickets for the other services in its keytab"
start_broker any "${gssapi[@]}" --sasl-kerberos-keytab kafka.keytab --super-users User:alice
await_ready any || exit 1
any=localhost:9292
run "${list[@]}" $any
client web.kcat sasl.kerberos.service.name=HTTP
fails "$binary" topic list -b $any --command-config web.kcat
prints 'the ticket is for another service'

check "a command asks for a host's name as it is given, and then for its canonical name"
printf '%s\n' '127.0.0.1 localhost' '127.0.0.1 real.test alias.test other.test stale.test' >hosts
run mount --bind hosts /etc/hosts
sed 's/^dns_canonicalize_hostname.*/rdns = false/; s/^localhost = HOME/&\n.test = HOME/' krb5.conf >canonical.conf
# The KDC does not know other.test, and the broker lacks the key of stale.test.
principal kafka/alias.test@HOME kafka.keytab
principal kafka/stale.test@HOME stale.keytab
# The client is from another realm, so the realm of the service comes from krb5.conf.
run kinit -k -t users.keytab -c away-tickets Bob@AWAY
fails env KRB5_CONFIG=canonical.conf KRB5CCNAME=away-tickets "${list[@]}" alias.test:9292
prints 'no rule in .*principal.to.local.rules'
run env KRB5_CONFIG=canonical.conf "${list[@]}" alias.test:9292
fails env KRB5_CONFIG=canonical.conf "${list[@]}" other.test:9292
prints 'kafka/other.test@HOME not found.*kafka/real.test@HOME not found'
principal kafka/real.test@HOME kafka.keytab
for host in other stale; do run env KRB5_CONFIG=canonical.conf "${list[@]}" $host.test:9292; done

check "over TLS, Java renews a session that ends every two seconds, and kcat logs in"
run "$binary" certs init --dir certs --host localhost
start_broker tls --listeners SASL_SSL://127.0.0.1:9392 --advertised-addr localhost --sasl-enabled-mechanisms GSSAPI "${small[@]}" \
    --sasl-kerberos-keytab kafka.keytab --super-users User:alice --ssl-keystore-location certs/server.pem --connections-max-reauth-ms 2000
await_ready tls || exit 1
printf '%s\n' security.protocol=SASL_SSL ssl.truststore.{type=PEM,location=certs/ca.pem} "$(tail -n 1 keytab.java)" >tls.java
run "${java[@]}" $tools.ProducerPerformance --producer-props bootstrap.servers=localhost:9392 --producer.config tls.java \
    --topic renewed --num-records 50 --throughput 10 --record-size 10 --print-metrics
prints '^producer-metrics:successful-reauthentication-total.*: *[1-9]'
prints '^producer-metrics:failed-reauthentication-total.*: *0'
run kcat -b localhost:9392 -F cache.kcat -X security.protocol=SASL_SSL -X ssl.ca.location=certs/ca.pem -C -t renewed -e -q
prints_count 50 '^[A-Z]{10}$'
stop TERM tls

check "a rotated keytab takes effect without a restart, and a key that it lacks is named"
run kinit -k -t users.keytab -c old-tickets alice
run kvno -c old-tickets kafka/localhost
run kadmin.local ktadd -k new.keytab kafka/localhost
ticket
for broker in $ours $any; do
    fails "${list[@]}" "$broker"
    prints "the broker's keytab lacks the key of this ticket"
done
mv new.keytab kafka.keytab
for broker in $ours $any; do
    run "${list[@]}" "$broker"
    fails env KRB5CCNAME=old-tickets "${list[@]}" "$broker"
    prints 'get a new (one|ticket) with kinit'
done

check "a command says that its ticket has expired"
ticket -l 3s
sleep 4
fails "${list[@]}" $ours
prints 'the ticket has expired; get a new one with kinit'

# skewed OFFSET: restarts the broker `any` with another clock. `faketime` itself would not pass signals on.
skewed() {
    stop TERM any
    LD_PRELOAD=$(faketime -f +0 printenv LD_PRELOAD) FAKETIME=$1 FAKETIME_DONT_FAKE_MONOTONIC=1 \
        start_broker any "${gssapi[@]}" --sasl-kerberos-keytab kafka.keytab
    await_ready any || exit 1
}

check "the client and the log are told of clock skew, and of a ticket that has expired by the broker's clock"
while read -r offset lifetime reason; do
    skewed "$offset"
    ticket -l "$lifetime"
    fails "${list[@]}" $any
    prints "SASL mechanism GSSAPI: .*$reason"
    logs any "login on SASL_PLAINTEXT failed: .*$reason"
done <<END
+1h 8h clocks .* differ too much
+1h 10m the ticket has expired
-1h 8h synchronize the clocks
END

check "a replay cache that cannot be written is named"
KRB5RCACHEDIR=missing skewed +0
fails "${list[@]}" $any
prints 'cannot write its replay cache.*KRB5RCACHEDIR'
stop TERM any

check "a command says that its keytab has an old key"
run kadmin.local cpw -randkey alice
fails "$binary" topic list -b $ours --command-config keytab.java
prints 'the keytab has an old key'

check "a keytab without the broker's principal prevents the start"
fails "$binary" standalone --data-dir any "${gssapi[@]}" --sasl-kerberos-keytab users.keytab --sasl-kerberos-principal kafka/localhost
prints 'the keytab cannot be used .*kafka/localhost'

check "without the library, only GSSAPI fails, and the error names the package"
run mount --bind /dev/null "$(ldconfig -p | awk '$1 == "libgssapi_krb5.so.2" { print $NF; exit }')"
fails "$binary" standalone --data-dir any "${gssapi[@]}" --sasl-kerberos-keytab kafka.keytab
prints 'GSSAPI is enabled, and .* install the package libgssapi-krb5-2'
fails "${list[@]}" $ours
prints 'install the package libgssapi-krb5-2'
start_broker plain --listeners PLAINTEXT://127.0.0.1:9292 "${small[@]}"
await_ready plain || exit 1
run "$binary" topic create orders -b $any

summary kerberos || { tail -n 15 ./*.log && exit 1; }
