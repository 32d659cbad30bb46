#!/usr/bin/env bash
# Compares three nodes of Apache Kafka and of this broker through stops, a kill, isolations and returns; see faults.py.
#
#   tests/differential/faults.sh BINARY [DIRECTORY]
#
# DIRECTORY keeps the timelines, and a later run uses Kafka's again. Without it, differences that a busy machine can cause count
# only if a second run finds some too. Needs root, and installs what tests/clients/java.sh and python.sh install.
# Exit code 77: this machine allows no namespaces.
set -eu
here=$(cd "$(dirname "$0")/../clients" && pwd)
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
binary=${1:?usage: faults.sh BINARY [DIRECTORY]}
fetch_kafka
need_python_clients
export PYTHONPATH=$here:$here/..
folder=$(mktemp -d)
trap 'rm -rf "$folder" "$out"' EXIT

compare() {
    mkdir -p "$1"
    rm -f "$1/here.json"
    in_namespaces "$venv/bin/python" "$here/../differential/faults.py" "$1" "$kafka_lib" "$binary"
}

status=0
compare "${2:-$folder/first}" || status=$?
if [ $status != 3 ] || [ $# != 1 ]; then exit $status; fi
echo "---- once more"
compare "$folder/second"
