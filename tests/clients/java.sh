#!/usr/bin/env bash
# The Java client (kafka-clients) against a running broker, by a small program.
#
#   tests/clients/java.sh HOST:PORT
#
# Installs, when missing: the client library (Maven Central, by the pom.xml
# beside this file, into the cache folder of lib.sh).
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
broker=${1:?usage: java.sh HOST:PORT}
need_java
fetch_kafka

classes=$(mktemp -d)
trap 'rm -rf "$classes" "$out"' EXIT
if ! javac -cp "$kafka_lib/*" -d "$classes" "$here/java/Client.java" >"$out" 2>&1; then
    cat "$out"
    echo "error: the Java client does not compile"
    exit 1
fi

check "java: administration, idempotent producer, both group protocols, transactions"
run java -Xmx256M -cp "$classes:$kafka_lib/*" Client "$broker"
prints '^java: done$'

check "java: RE2/J agrees with the table of regular expressions"
run java -Dfile.encoding=UTF-8 -cp "$kafka_lib/*" "$here/java/Expressions.java" "$here/../../shards/coordinators/src/pattern/cases.txt"

summary java
