#!/usr/bin/env bash
# What the listeners and the admin port accept from OpenSSL: versions of TLS, cipher suites, and certificates that are not revoked.
#
#   tests/security/tls.sh BINARY
#
# Installs, when missing: openssl and curl. The broker ends with the script.
set -u
here=$(cd "$(dirname "$0")/../clients" && pwd)
COMMAND_SECONDS=${COMMAND_SECONDS:-60}
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
# shellcheck source=tests/launcher.sh
. "$here/../launcher.sh"
binary=$(realpath -e "${1:?usage: tls.sh BINARY}") || exit 2
for program in curl openssl; do need $program $program; done

folder=$(mktemp -d)
trap 'stop TERM; rm -rf "$folder" "$out"' EXIT
cd "$folder" || exit 1
umask 077
port=$(free_ports 8)
admin=$((port + 1))
broker=(--listeners "SSL://127.0.0.1:$port" --advertised-addr localhost --admin-port "$admin" --shards 1 --wal-budget-bytes 64MiB
    --{,admin-}ssl-keystore-location=localhost.pem --{,admin-}ssl-truststore-location=ca.crt --ssl-client-auth required
    --super-users 'User:CN=alice;User:CN=bob')

logs() { await_log node "$1" || wrong "expected a log line like: $1"; }

restart() {
    stop TERM
    start_broker node "${broker[@]}" "$@"
    await_ready node || exit 1
}

# certificate NAME [OPTION…]: NAME.pem has the key and the certificate.
certificate() {
    run openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.crt" -subj "/CN=$1" "${@:2}"
    cat "$1.crt" "$1.key" >"$1.pem"
}

# handshake run|fails REGEX OPTION…: on both ports.
handshake() {
    local each
    for each in "$port" "$admin"; do
        "$1" openssl s_client -brief -connect "127.0.0.1:$each" -verify_return_error -CAfile ca.crt -cert alice.pem "${@:3}" </dev/null
        prints "$2"
    done
}

# requests run|fails NAME: on both ports, with this certificate.
requests() {
    printf '%s\n' security.protocol=SSL ssl.{ca.location=ca.crt,certificate.location="$2.crt",key.location="$2.key"} >client.properties
    "$1" "$binary" topic list -b "localhost:$port" --command-config client.properties
    "$1" curl -sSf --noproxy '*' --cacert ca.crt --cert "$2.pem" "https://localhost:$admin/api/v1/topics"
}

# revoke AUTHORITY NAME: prints the authority's list, which then has this certificate too.
revoke() {
    printf '%s\n' '[ca]' 'default_ca = own' '[own]' "database = $1.index" 'default_md = sha256' 'default_crl_days = 1' >ca.conf
    touch "$1.index"
    run openssl ca -config ca.conf -cert "$1.crt" -keyfile "$1.key" -revoke "$2.crt"
    openssl ca -config ca.conf -cert "$1.crt" -keyfile "$1.key" -gencrl 2>/dev/null
}

# reload REGEX: waits until the listener and the admin port have each logged such a line anew.
reload() {
    : >node.log
    signal HUP node
    # shellcheck disable=SC2016
    run sh -c 'until [ "$(grep -Ec "$1" node.log)" -ge 2 ]; do sleep 0.1; done' - "$1"
}

check "by default, TLS 1.2 and 1.3 are accepted"
for name in ca other; do certificate $name; done
leaf=(-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost)
for name in localhost:1 alice:2 bob:3 carol:4; do
    certificate "${name%:*}" -CA ca.crt -CAkey ca.key -set_serial "${name#*:}" "${leaf[@]}"
done
certificate stranger -CA other.crt -CAkey other.key -set_serial 2 "${leaf[@]}"
restart
for version in 2 3; do handshake run "version: TLSv1.$version" -tls1_$version; done

check "the log has the subject of a rejected certificate"
requests run alice
requests fails stranger
logs 'client of SSL failed: .*unknown authority.*the subject is "CN=stranger"'

check "ssl_enabled_protocols rejects the other version, and ignores those that are obsolete"
restart --ssl-enabled-protocols TLSv1.3
handshake run 'version: TLSv1.3'
handshake fails 'alert protocol version' -tls1_2
logs 'as far as ssl_enabled_protocols'
restart --ssl-enabled-protocols TLSv1.2,TLSv1.1,TLSv1
handshake run 'version: TLSv1.2'
handshake fails 'alert protocol version' -tls1_3
handshake fails 'alert' -tls1_1 -cipher DEFAULT@SECLEVEL=0

check "ssl_cipher_suites rejects other suites, and a version without a suite is not offered"
restart --ssl-cipher-suites TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA
handshake run 'Ciphersuite: TLS_AES_128_GCM_SHA256'
handshake run 'Ciphersuite: ECDHE-ECDSA-CHACHA20-POLY1305' -tls1_2
handshake fails 'alert handshake failure' -tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384
handshake fails 'alert handshake failure' -tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384
restart --ssl-cipher-suites TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
handshake run 'Ciphersuite: ECDHE-ECDSA-AES256-GCM-SHA384'

check "a setting that cannot be used is an error"
while IFS='|' read -r reason text; do
    read -ra flags <<<"$text"
    fails "$binary" config check "${broker[@]}" "${flags[@]}" </dev/null
    prints "$reason"
done <<END
replace .TLSv2. with TLSv1.2 or TLSv1.3|--ssl-enabled-protocols TLSv2
add TLSv1.2 or TLSv1.3|--ssl-enabled-protocols TLSv1.1
name at least one of TLS_ECDHE|--ssl-enabled-protocols TLSv1.2 --ssl-cipher-suites TLS_AES_128_GCM_SHA256
ca.crt: it must contain certificate revocation lists|--ssl-crl-location ca.crt
END

check "a PEM file has the lists of several authorities, and each revokes only its own serial numbers"
revoke other stranger >revoked
revoke ca carol >>revoked
restart --ssl-crl-location revoked
for name in alice bob; do requests run $name; done
requests fails carol
handshake fails alert -tls1_2 -cert carol.pem
logs 'is revoked .*the subject is "CN=carol"'

check "SIGHUP reloads the list, which may be DER"
revoke ca bob >list.pem
run openssl crl -in list.pem -outform DER -out revoked
reload 'reloaded .*revoked'
requests run alice
requests fails bob
for name in SSL 'the admin port'; do logs "client of $name failed: .*is revoked .*the subject is \"CN=bob\""; done

check "a truncated list does not replace the one in use"
truncate -s -20 revoked
reload 'the previous file stays in use: .*revoked'
requests run alice
requests fails bob

check "the log says why a connection has ended before its login"
stop TERM
start_broker node --listeners "SASL_PLAINTEXT://127.0.0.1:$port" --shards 1 --wal-budget-bytes 64MiB --lower-security
await_ready node || exit 1
printf '\x7f\xff\xff\xff' >"/dev/tcp/127.0.0.1/$port"
logs 'SASL_PLAINTEXT has ended before its login: invalid frame length 2147483647'

check "a node whose certificate is revoked cannot join, and another one can"
stop TERM
for name in first:11 stolen:12 second:13; do
    certificate "${name%:*}" -CA ca.crt -CAkey ca.key -set_serial "${name#*:}" "${leaf[@]/localhost/node.tls.internal}"
done
revoke ca stolen >revoked
# member NAME ID FLAG…
member() {
    start_broker "$1" --node-id "$2" --kafka-port $((port + 2 * $2)) --{bind,advertised}-addr=127.0.0.1 \
        --shards 1 --wal-budget-bytes 64MiB --raft-ssl-keystore-location "$1.pem" --raft-ssl-truststore-location ca.crt "${@:3}"
}
member first 1 --bootstrap --ssl-crl-location revoked
await_ready first || exit 1
member stolen 2 --join "127.0.0.1:$((port + 3))"
await_log first 'is revoked .*the subject is "CN=stolen"' || wrong "the revoked node was not rejected"
member second 3 --join "127.0.0.1:$((port + 3))"
await_ready second || wrong "the other node did not join"
fails grep 'server ready' stolen.log

summary tls
