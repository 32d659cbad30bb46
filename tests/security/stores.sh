#!/usr/bin/env bash
# Keys and certificates in the forms that operators have, made by openssl, keytool, Bouncy Castle and NSS.
#
#   tests/security/stores.sh BINARY
#
# Installs, when missing: openssl, curl, Bouncy Castle and NSS's tools. The broker ends with the script.
set -u
own=$(cd "$(dirname "$0")" && pwd)
here=$own/../clients
COMMAND_SECONDS=${COMMAND_SECONDS:-60}
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
# shellcheck source=tests/launcher.sh
. "$here/../launcher.sh"
binary=$(realpath "${1:?usage: stores.sh BINARY}")
for program in curl openssl; do need $program $program; done
need pk12util libnss3-tools
bouncy_castle=/usr/share/java/bcprov.jar
[ -e $bouncy_castle ] || install_package libbcprov-java
fetch_kafka

folder=$(mktemp -d)
trap 'stop TERM; rm -rf "$folder" "$out"' EXIT
cd "$folder" || exit 1
umask 077
port=$(free_ports 2)
broker=(--listeners "SSL://127.0.0.1:$port" --advertised-addr localhost --shards 1 --wal-budget-bytes 64MiB)

logs() { await_log node "$1" || wrong "expected a log line like: $1"; }

restart() {
    stop TERM
    start_broker node "${broker[@]}" "$@"
    await_ready node || wrong "the broker is not ready"
}

# signed NAME SUBJECT [OPTION…]: without options, openssl makes a certificate of version 1.
signed() {
    run openssl req -newkey "rsa:${BITS:-2048}" -nodes -keyout "$1.key" -out request -subj "/CN=$2"
    run openssl x509 -req -in request -CA ca.crt -CAkey ca.key -CAcreateserial -out "$1.crt" "${@:3}"
}

# lists PROPERTY…: the command that lists topics with these properties.
lists() {
    printf '%s\n' security.protocol=SSL "$@" >client.properties
    list=("$binary" topic list -b "localhost:$port" --command-config client.properties)
}

run openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=authority
signed tls localhost
signed alice alice
echo confidential >password
echo guessed >wrong

check "each form of a keystore is served"
cat tls.crt ca.crt tls.key >all.pem
mkdir secret && cp tls.crt tls.key secret
run openssl pkcs8 -topk8 -in tls.key -passout file:password -out encrypted.key
run openssl pkcs12 -export -in tls.crt -inkey tls.key -certfile ca.crt -passout file:password -out openssl.p12
run openssl pkcs12 -export -legacy -in tls.crt -inkey tls.key -passout file:password -out legacy.p12
for type in p12:PKCS12 jks:JKS; do
    run keytool -importkeystore -srckeystore openssl.p12 -srcstorepass confidential -destkeystore "java.${type%:*}" \
        -deststorepass confidential -deststoretype "${type#*:}"
done
run keytool -importkeystore -srckeystore openssl.p12 -srcstorepass confidential -destkeystore java.jceks \
    -deststorepass confidential -deststoretype JCEKS
cp java.jks two.jks
echo 'schlüssel' >key-password
run env LC_ALL=C.UTF-8 keytool -keypasswd -keystore two.jks -storepass confidential -alias 1 -new schlüssel
run openssl pkcs8 -topk8 -v2 des3 -in tls.key -passout file:password -out des3.key
run openssl pkcs8 -topk8 -nocrypt -in tls.key -outform DER -out der.key
# These two write BER, with indefinite lengths.
run keytool -importkeystore -srckeystore java.p12 -srcstorepass confidential -destkeystore bouncy.p12 \
    -deststorepass confidential -deststoretype PKCS12 -destprovidername BC \
    -providerclass org.bouncycastle.jce.provider.BouncyCastleProvider -providerpath "$bouncy_castle"
run certutil -N -d . --empty-password
run pk12util -d . -i java.p12 -w password
run pk12util -d . -o nss.p12 -n 1 -w password
lists ssl.ca.location=ca.crt
while read -ra flags; do
    restart --ssl-keystore-location "${flags[@]}" </dev/null
    run "${list[@]}" </dev/null
done <<END
all.pem
secret
tls.crt --ssl-key-location tls.key
tls.crt --ssl-key-location encrypted.key --ssl-key-password-file password
tls.crt --ssl-key-location des3.key --ssl-key-password-file password
tls.crt --ssl-key-location der.key
openssl.p12 --ssl-keystore-password-file password
legacy.p12 --ssl-keystore-password-file password
java.p12 --ssl-keystore-password-file password
java.jks --ssl-keystore-password-file password
bouncy.p12 --ssl-keystore-password-file password
nss.p12 --ssl-keystore-password-file password
two.jks --ssl-keystore-password-file password --ssl-key-password-file key-password
all.pem --ssl-truststore-location ca.crt
END
logs 'ssl_truststore_location has no effect'

check "keytool's keys on curves are served, even if an extension's id is a UUID"
for curve in secp256r1 secp384r1 secp521r1; do
    java_store=(-keystore "$curve.p12" -storepass confidential)
    run keytool -genkeypair -keyalg EC -groupname $curve -dname CN=localhost "${java_store[@]}" \
        -ext 2.25.329800735698586629295641978511506172918=0500
    run keytool -exportcert -rfc -file $curve.crt "${java_store[@]}"
    restart --ssl-keystore-location $curve.p12 --ssl-keystore-password-file password
    lists ssl.ca.location=$curve.crt
    run "${list[@]}"
done

check "P-521 keys work on both sides with OpenSSL and Java, and from JKS stores"
mkdir p521 && cd p521 || exit 1
on_curve=(-newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes)
run openssl req -x509 "${on_curve[@]}" -keyout ca.key -out ca.crt -subj /CN=authority
for name in localhost:sha256 alice:sha384 bob:sha512; do
    run openssl req -x509 "${on_curve[@]}" -keyout "${name%:*}.key" -out "${name%:*}.crt" -subj "/CN=${name%:*}" \
        -CA ca.crt -CAkey ca.key "-${name#*:}" -addext basicConstraints=CA:FALSE
done
run openssl ec -in localhost.key -out sec1.key
run openssl pkcs12 -export -in bob.crt -inkey bob.key -passout pass:confidential -out bob.p12
run keytool -importkeystore -srckeystore bob.p12 -srcstorepass confidential -destkeystore bob.jks \
    -deststorepass confidential -deststoretype JKS
run keytool -importcert -noprompt -file ca.crt -keystore trust.jks -storetype JKS -storepass unknown-to-the-broker
# The same name as the authority, with another key.
run openssl req -x509 "${on_curve[@]}" -keyout false.key -out false.crt -subj /CN=authority
run openssl req -x509 -key alice.key -out forged.crt -subj /CN=alice -CA false.crt -CAkey false.key \
    -addext basicConstraints=CA:FALSE
cd .. || exit 1
restart --ssl-keystore-location p521/localhost.crt --ssl-key-location p521/sec1.key --ssl-client-auth required \
    --ssl-truststore-location p521/trust.jks --acls-enabled=false
lists ssl.ca.location=p521/ca.crt ssl.{certificate.location=p521/forged.crt,key.location=p521/alice.key}
fails "${list[@]}"
logs 'from an unknown authority'
run openssl s_client -connect "127.0.0.1:$port" -tls1_2 -verify_return_error -CAfile p521/ca.crt \
    -cert p521/alice.crt -key p521/alice.key </dev/null
for version in 1.2 1.3; do
    lists ssl.truststore.location=p521/trust.jks ssl.keystore.{location=p521/bob.jks,password=confidential} \
        ssl.enabled.protocols=TLSv$version
    run "${list[@]}"
    run java -cp "$kafka_lib/*" org.apache.kafka.tools.TopicCommand --list --bootstrap-server "localhost:$port" \
        --command-config client.properties
done

check "a keystore that cannot be used gets its true reason"
BITS=1024 signed weak localhost
head -c -10 bouncy.p12 >cut.p12
while IFS='|' read -r reason text; do
    read -ra flags <<<"$text"
    fails "$binary" config check "${broker[@]}" --ssl-keystore-location "${flags[@]}" </dev/null
    prints "$reason"
done <<END
no password is set.*ssl_keystore_password_file|java.p12
another password|java.p12 --ssl-keystore-password-file wrong
another password|bouncy.p12 --ssl-keystore-password-file wrong
it is damaged|cut.p12 --ssl-keystore-password-file password
no password is set|java.jks
another password|two.jks --ssl-keystore-password-file password
keytool -importkeystore|java.jceks
belongs to none of its certificates|tls.crt --ssl-key-location alice.key
openssl req -newkey rsa:2048|weak.crt --ssl-key-location weak.key
END

check "clients show certificates of version 1, and self-signed ones of the truststore"
for name in bob eve; do run openssl req -x509 -newkey rsa:2048 -nodes -keyout $name.key -out $name.crt -subj /CN=bob; done
for name in ca bob; do run keytool -importcert -noprompt -alias $name -file $name.crt -keystore trust.p12 -storepass confidential; done
restart --ssl-keystore-location all.pem --ssl-client-auth required --ssl-truststore-location trust.p12 \
    --ssl-truststore-password-file password --acls-enabled=false
for name in alice bob; do
    lists ssl.truststore.{location=trust.p12,password=confidential} ssl.{certificate.location=$name.crt,key.location=$name.key}
    run "${list[@]}"
done
lists ssl.ca.location=ca.crt ssl.{certificate.location=eve.crt,key.location=eve.key}
fails "${list[@]}"
logs 'add (it|that) to the truststore'
signed old old -sha1
lists ssl.ca.location=ca.crt ssl.{certificate.location=old.crt,key.location=old.key}
fails "${list[@]}"
logs 'signed with SHA-1'

check "a certificate of version 1 from another authority of the same name is refused"
mkdir other && cd other || exit 1
run openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=authority
signed alice alice
cd .. || exit 1
lists ssl.ca.location=ca.crt ssl.{certificate.location=other/alice.crt,key.location=other/alice.key}
fails "${list[@]}"
logs 'from an unknown authority'

check "a trusted certificate that is no authority issues no others"
mkdir pinned && cd pinned || exit 1
run openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=carol -addext basicConstraints=CA:FALSE
signed admin admin
cd .. || exit 1
restart --ssl-keystore-location all.pem --ssl-client-auth required --ssl-truststore-location pinned/ca.crt --acls-enabled=false
lists ssl.ca.location=ca.crt ssl.{certificate.location=pinned/ca.crt,key.location=pinned/ca.key}
run "${list[@]}"
lists ssl.ca.location=ca.crt ssl.{certificate.location=pinned/admin.crt,key.location=pinned/admin.key}
fails "${list[@]}"
logs 'from an unknown authority'

check "the admin port has its own address and TLS"
echo admin-token-is-confidential >token
restart --ssl-keystore-location all.pem --admin-addr 127.0.0.2 --admin-port $((port + 1)) --admin-token-file token \
    --admin-ssl-keystore-location secret --acls-enabled=true --lower-security
logs "metrics +https://127.0.0.2:$((port + 1))/metrics .anybody may read"
run curl -sf --cacert ca.crt --resolve "localhost:$((port + 1)):127.0.0.2" "https://localhost:$((port + 1))/health/ready"
fails curl -sfk "https://127.0.0.1:$((port + 1))/health/ready"
fails curl -sf "http://127.0.0.2:$((port + 1))/health/ready"
restart --ssl-keystore-location all.pem --admin-port $((port + 1)) --admin-ssl-keystore-location tls.crt --admin-ssl-key-location tls.key
run env SSL_CERT_FILE=ca.crt "$binary" cluster rebalance -b "https://localhost:$((port + 1))"
fails env SSL_CERT_FILE=bob.crt "$binary" cluster rebalance -b "https://localhost:$((port + 1))"
prints 'SSL_CERT_FILE'

summary stores
