#!/usr/bin/env bash
# Real clients against three nodes with TLS, SASL, ACLs and quotas, and with mutual TLS between the nodes.
#
#   tests/security/run.sh BINARY
#
# Installs, when missing: kcat, curl and openssl, and what the suites in tests/clients install for Java, Python, Go and Node.
# The nodes end with the script.
set -u
own=$(cd "$(dirname "$0")" && pwd)
here=$own/../clients
COMMAND_SECONDS=${COMMAND_SECONDS:-90}
. "$here/lib.sh"
. "$here/../launcher.sh"
binary=$(realpath "${1:?usage: run.sh BINARY}")
for program in kcat curl openssl; do need $program $program; done
fetch_kafka
need_go
need_node_modules
need_python "python-$(cksum <"$here/python/requirements.txt" | cut -d' ' -f1)" -r "$here/python/requirements.txt"

folder=$(mktemp -d)
trap 'stop KILL; rm -rf "$folder" "$out"' EXIT
(cd "$here/go" && tries go build -o "$folder/go-logins" ./logins) || exit 1
cd "$folder" || exit 1
umask 077

# Node N has four ports from base + 4N on: SASL_SSL, Raft, SSL and HTTP. The OAuth issuer has the base.
base=$(free_ports 16)
sasl=localhost:$((base + 4)) raft=localhost:$((base + 5)) ssl=localhost:$((base + 6)) http=localhost:$((base + 7))

logs() { await_log node1 "$1" || wrong "expected a log line like: $1"; }

# Kills the nodes that run, and starts all three.
restart() {
    stop KILL 'node?'
    for node in 1 2 3; do
        port=$((base + 4 * node))
        SSL_CERT_FILE=certs/ca.pem start_broker node$node --config chronik.toml --node-id $node \
            --listeners "SASL_SSL://127.0.0.1:$port,SSL://127.0.0.1:$((port + 2))" --admin-port $((port + 3))
    done
    for node in 1 2 3; do await_ready node$node || exit 1; done
}

# client FILE MECHANISM USER PASSWORD [JAAS OPTION]: writes FILE.java and FILE.kcat.
client() {
    local module=scram.ScramLoginModule
    [ "$2" != PLAIN ] || module=plain.PlainLoginModule
    printf '%s\n' security.protocol=SASL_SSL "sasl.mechanism=$2" | tee "$1.java" >"$1.kcat"
    printf '%s\n' ssl.ca.location=certs/ca.pem "sasl.username=$3" "sasl.password=$4" >>"$1.kcat"
    printf '%s\n' ssl.truststore.type=PEM ssl.truststore.location=certs/ca.pem \
        "sasl.jaas.config=org.apache.kafka.common.security.$module required username=\"$3\" password=\"$4\" ${5:-};" >>"$1.java"
}

base64url() { basenc --base64url -w0 | tr -d =; }

# jwt AUDIENCE: a token for alice.
jwt() {
    local claims text
    claims="{\"sub\":\"alice\",\"iss\":\"idp\",\"aud\":\"$1\",\"iat\":$EPOCHSECONDS,\"exp\":$((EPOCHSECONDS + 3600))}"
    text=$(printf '{"alg":"RS256","kid":"k"}' | base64url).$(printf %s "$claims" | base64url)
    printf %s "$text.$(printf %s "$text" | openssl dgst -sha256 -sign issuer.key | base64url)"
}

java=(java -Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$kafka_lib/*"
    "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:$folder/jwt")
tools=org.apache.kafka.tools
configs=("${java[@]}" "$tools.ConfigCommand" --bootstrap-server "$sasl" --command-config admin.java)
acls=("${java[@]}" "$tools.AclCommand" --bootstrap-server "$sasl" --command-config admin.java)
topics=("${java[@]}" "$tools.TopicCommand" --bootstrap-server "$sasl" --list --command-config)
tokens=("${java[@]}" "$tools.DelegationTokenCommand" --bootstrap-server "$sasl" --command-config)
produce=("${java[@]}" "$tools.ProducerPerformance" --topic shop-load --print-metrics --producer-props "bootstrap.servers=$sasl")

check "three nodes found a cluster over mutual TLS"
run "$binary" certs init --client alice
run "$binary" certs init --client alice --dir foreign
for secret in password admin-token delegation-key; do echo "$secret-is-confidential" >$secret; done
run openssl genrsa -out issuer.key 2048
modulus=$(openssl rsa -in issuer.key -noout -modulus | cut -d= -f2 | basenc -d --base16 | base64url)
echo "{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"k\",\"n\":\"$modulus\",\"e\":\"AQAB\"}]}" >keys.json
start issuer openssl s_server -quiet -WWW -accept "127.0.0.1:$base" -cert certs/server.pem
cat >chronik.toml <<END
peers = "1@localhost:$((base + 4)),2@localhost:$((base + 8)),3@localhost:$((base + 12))"
shards = 2
wal_budget_bytes = "128MiB"
offsets_topic_num_partitions = 3
ssl_keystore_location = "certs/server.pem"
ssl_truststore_location = "certs/ca.pem"
ssl_client_auth = "required"
ssl_principal_mapping_rules = 'RULE:CN=(.*)/\$1/'
sasl_enabled_mechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"
sasl_oauthbearer_jwks_endpoint_url = "https://127.0.0.1:$base/keys.json"
sasl_oauthbearer_expected_issuer = "idp"
sasl_oauthbearer_expected_audience = "kafka"
connections_max_reauth_ms = 12000
initial_password_file = "password"
super_users = "User:admin"
admin_token_file = "admin-token"
delegation_token_secret_key_file = "delegation-key"
raft.ssl_keystore_location = "certs/node.pem"
raft.ssl_truststore_location = "certs/ca.pem"
END
restart
logs 'access +clients must authenticate; ACLs apply to all but User:admin$'

check "our own commands log in with the properties of Java and of kcat"
client admin SCRAM-SHA-512 admin password-is-confidential
for topic in shop-orders shop-load salaries; do
    run "$binary" topic create $topic --partitions 3 -b "$sasl" --command-config admin.java
done
run "$binary" cluster status -b "$sasl" --command-config admin.kcat
fails "$binary" topic list -b "$sasl"
logs 'it does not use TLS'

check "kafka-configs creates a user, and kafka-acls gives her a prefix"
for bits in 256 512; do
    run "${configs[@]}" --alter --user alice --add-config "SCRAM-SHA-$bits=[password=confidential]"
done
run "${acls[@]}" --add --allow-principal User:alice --producer --consumer --topic shop- --group shop- --resource-pattern-type prefixed
run "${acls[@]}" --list --topic shop-orders --resource-pattern-type match
prints 'principal=User:alice, host=\*, operation=READ, permissionType=ALLOW'

for mechanism in PLAIN SCRAM-SHA-256 SCRAM-SHA-512; do
    check "kcat and Java with $mechanism"
    client alice $mechanism alice confidential
    run kcat -b "$sasl" -F alice.kcat -P -t shop-orders <<<"by $mechanism"
    run "${topics[@]}" alice.java
    prints shop-orders
    lacks salaries
    client wrong $mechanism alice guessed
    fails "$binary" topic list -b "$sasl" --command-config wrong.kcat
    prints 'Authentication failed'
done

check "a consumer group reads, and what has no ACL is denied and logged"
run "${java[@]}" $tools.consumer.ConsoleConsumer --bootstrap-server "$sasl" --consumer.config alice.java \
    --topic shop-orders --group shop-readers --from-beginning --max-messages 3
prints_count 3 '^by '
fails "$binary" consume salaries -b "$sasl" --command-config alice.kcat
logs '"User:alice" is denied Describe on Topic "salaries"'

check "OAUTHBEARER with keys from an HTTPS address"
jwt kafka >jwt
oauth=org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin
client oauth OAUTHBEARER alice "$(jwt another)"
printf '%s\n' "sasl.jaas.config=${oauth}Module required;" "sasl.login.callback.handler.class=${oauth}CallbackHandler" \
    "sasl.oauthbearer.token.endpoint.url=file:$folder/jwt" >>oauth.java
run "${topics[@]}" oauth.java
prints shop-orders
fails "$binary" topic list -b "$sasl" --command-config oauth.kcat
logs InvalidAudience

check "confluent-kafka and kafka-python with each mechanism"
run "$venv/bin/python" "$own/logins.py" "$sasl" certs/ca.pem alice confidential "$(cat jwt)"
prints_count 8 ": shop-load shop-orders$"

check "franz-go and KafkaJS with each mechanism"
run env SSL_CERT_FILE=certs/ca.pem ./go-logins "$sasl" alice confidential "$(cat jwt)"
prints_count 4 ": shop-load shop-orders$"
run env NODE_EXTRA_CA_CERTS=certs/ca.pem NODE_PATH="$modules/node_modules" node --dns-result-order=ipv4first \
    "$here/node/logins.js" "$sasl" alice confidential "$(cat jwt)"
prints_count 4 ": shop-load shop-orders$"

check "a delegation token acts for its owner until it is expired"
run "${tokens[@]}" alice.java --create --max-life-time-period -1
read -r id hmac _ < <(grep User:alice "$out" | tail -1)
client token SCRAM-SHA-256 "$id" "$hmac" tokenauth=true
run "${topics[@]}" token.java
prints shop-orders
fails "${tokens[@]}" token.java --create --max-life-time-period -1
prints 'not allowed'
run "${tokens[@]}" alice.java --expire --expiry-time-period -1 --hmac "$hmac"
fails "${topics[@]}" token.java
prints 'Authentication failed'

check "a client certificate is a user, and its listener names the same listener of all nodes"
printf '%s\n' security.protocol=SSL ssl.ca.location=certs/ca.pem ssl.{certificate,key}.location=certs/client-alice.pem >certificate.kcat
run "$binary" topic list -b "$ssl" --command-config certificate.kcat
prints shop-orders
run kcat -b "$ssl" -F certificate.kcat -L -m 30
prints "broker 3 at localhost:$((base + 14))"
prints shop-orders
lacks salaries
fails curl -s --cacert certs/ca.pem "https://$ssl"
logs 'it has shown no certificate'
fails curl -s --cacert certs/ca.pem --cert foreign/client-alice.pem "https://$ssl"
logs 'from an unknown authority'
fails curl -sk --cert certs/client-alice.pem "https://$raft"
logs 'Raft port: its certificate is not that of a node'

check "changes over HTTP need the admin token"
for path in admin/rebalance admin/transfer-leader cluster/{init,join,remove}; do
    run curl -s -w '%{http_code}' -X POST -H 'Authorization: Bearer guessed' "http://$http/$path"
    prints '^401$'
done
run env CHRONIK_ADMIN_TOKEN_FILE=admin-token "$binary" cluster rebalance -b "$http"
fails curl -sf "http://$http/metrics"
run curl -s -H "Authorization: Bearer $(cat admin-token)" "http://$http/metrics"
prints '^chronik_certificate_expiry_time_seconds '
prints '^chronik_login_failures_total.* [1-9]'

check "under load, certificates are replaced and sessions are renewed without a lost connection"
start load "${produce[@]}" --producer.config alice.java --num-records 1000 --throughput 65 --record-size 20000
# Waits for the first record, without SASL: older versions of librdkafka cannot renew a session.
run kcat -b "$ssl" -F certificate.kcat -C -t shop-load -c 1 -f '%S\n'
echo broken >certs/server.pem
for node in 1 2 3; do signal HUP node$node; done
logs 'the previous file stays in use'
run kcat -b "$sasl" -F alice.kcat -L -m 30
rm certs/{server,node}.pem
run "$binary" certs init --host renewed.example
for node in 1 2 3; do signal HUP node$node; done
logs 'reloaded certs/node.pem'
run openssl s_client -connect "$sasl" -tls1_2 -CAfile certs/ca.pem -verify_hostname renewed.example -verify_return_error </dev/null
run tail -n +1 -f --pid "$(<load.pid)" load.log
rm load.pid
prints '^1000 records sent'
prints 'connection-close-total.* 0\.000'
prints 'successful-reauthentication-total.* [1-9]'

check "a quota throttles a Java producer"
run "${configs[@]}" --alter --user alice --add-config producer_byte_rate=50000
run "$binary" topic create shop-slow -b "$sasl" --command-config admin.java
run "${produce[@]/shop-load/shop-slow}" --producer.config alice.java --num-records 1 --throughput -1 --record-size 600000
prints 'produce-throttle-time-max.* 2[0-9]{3}\.'

check "no secret is in a log or a data folder"
run ls -d node{1..3}{,.log}
# grep also fails if it finds a secret and a node removes some file meanwhile.
fails grep -rlsF -e confidential -e "$hmac" node{1..3}{,.log}
lacks .

check "users, ACLs and quotas survive kill -9 of all nodes, and can be removed"
restart
run "${configs[@]}" --describe --user alice
prints 'producer_byte_rate=50000'
prints 'SCRAM-SHA-512=iterations=4096'
run "$binary" topic list -b "$sasl" --command-config alice.kcat
prints shop-orders
run "${acls[@]}" --remove --force --topic shop- --resource-pattern-type prefixed
run "$binary" topic list -b "$sasl" --command-config alice.kcat
lacks shop-orders
run "${configs[@]}" --alter --user alice --delete-config SCRAM-SHA-512
fails "$binary" topic list -b "$sasl" --command-config alice.kcat

check "the first user is created once, unless a setting asks for it again"
run "${configs[@]}" --alter --user alice --delete-config SCRAM-SHA-256
sed -i 's/^super_users = .*/super_users = "User:admin;User:alice"/' chronik.toml
restart
for bits in 256 512; do
    run "${configs[@]/admin.java/oauth.java}" --alter --user admin --delete-config SCRAM-SHA-$bits
done
restart
logs 'is created only once'
fails "$binary" topic list -b "$sasl" --command-config admin.kcat
CHRONIK_INITIAL_USER_AGAIN=true restart
run "$binary" topic list -b "$sasl" --command-config admin.kcat

summary security || { tail -n 15 node?.log && false; }
