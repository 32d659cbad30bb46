#!/usr/bin/env bash
# Compares the rules for Kerberos principals and for the subjects of certificates with Kafka's own classes.
# A rule must give Kafka's name or an error.
#
#   tests/security/names.sh [SEED [ROUNDS]]
#
# Each round generates rules of both kinds, three inputs for each, and a subject. Installs Kafka's jars when missing.
set -u
here=$(cd "$(dirname "$0")/../clients" && pwd)
COMMAND_SECONDS=${COMMAND_SECONDS:-800}
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
cd "$here/../.." || exit 2
need_java
fetch_kafka
seed=${1:-$RANDOM}
table=$(mktemp)
trap 'rm -f "$table" "$out"' EXIT
names=(java -Xmx384M -cp "$kafka_lib/*" tests/security/Names.java)

check "the examples of the unit test have the names that Kafka gives"
"${names[@]}" security/src/pattern/names.tsv >"$table" || wrong "Names.java has failed"
run diff security/src/pattern/names.tsv "$table"

check "the rules of seed $seed give Kafka's names or errors"
"${names[@]}" "$seed" "${2:-3000}" >"$table" || wrong "Names.java has failed"
run env TABLE_OF_NAMES="$table" tests/select.sh chronik-security --lib -- ^pattern:: --ignored --nocapture
grep 'Kafka gives' "$out"

summary names
