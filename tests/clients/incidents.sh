#!/usr/bin/env bash
# Java clients get into trouble on three nodes, and a real Prometheus must raise and end the alerts about clients.
#
#   tests/clients/incidents.sh BINARY
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
need prometheus prometheus
need_python3
need_java
fetch_kafka
INCIDENT_JARS=$kafka_lib PYTHONPATH=$here/.. in_namespaces sh -c 'ip link set lo up && exec "$@"' sh python3 -B "$here/incidents.py" "$@"
