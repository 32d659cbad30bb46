#!/usr/bin/env bash
# Compares our verdicts, texts and identities for seeded random Avro schemas with those of Avro's Java library.
#
#   shards/schemas/oracle/run.sh [PAIRS]      10,000 by default
#
# Installs, when missing: Avro (Maven Central, by the pom.xml beside this file).
set -euo pipefail
cd "$(dirname "$0")/../../.."
# shellcheck source=tests/clients/install.sh
. tests/clients/install.sh
# shellcheck source=shards/schemas/oracle/fetch.sh
. shards/schemas/oracle/fetch.sh
need_java
fetch_avro

directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
CLASSPATH="$avro_lib/*" ORACLE_DIRECTORY=$directory ORACLE_PAIRS=${1:-10000} \
    tests/select.sh chronik-schemas --test schemas -- --ignored --nocapture avro_for_java
