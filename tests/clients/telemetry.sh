#!/usr/bin/env bash
# The metrics that Java's producer and consumer, Streams and librdkafka push, and the alerts and the dashboard that use them.
#
#   tests/clients/telemetry.sh BINARY [LAST_RELEASE]        with the binary of a release, it tests only a rolling upgrade
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
need_python_clients
need_java
fetch_kafka
TELEMETRY_JARS=$kafka_lib PYTHONPATH=$here/.. in_namespaces sh -c 'ip link set lo up && exec "$@"' sh "$venv/bin/python" "$here/telemetry.py" "$@"
