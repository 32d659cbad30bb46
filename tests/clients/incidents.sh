#!/usr/bin/env bash
# Causes the incident of each alert about clients or lost data on real nodes. A real Prometheus must raise the alert, and end it.
#
#   tests/clients/incidents.sh BINARY [SCENE…]        the scenes are listed in incidents/run.py
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
need prometheus prometheus
need_python_clients
need_java
fetch_kafka
INCIDENT_JARS=$kafka_lib PYTHONPATH=$here/..:$here in_namespaces sh -c 'ip link set lo up && exec "$@"' sh "$venv/bin/python" -B "$here/incidents/run.py" "$@"
