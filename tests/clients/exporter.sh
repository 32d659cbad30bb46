#!/usr/bin/env bash
# The series of kafka_exporter, with groups of both protocols and through a failover.
#
#   tests/clients/exporter.sh BINARY [KAFKA_EXPORTER]
#
# With the path of a kafka_exporter program, it also compares all series with those of that program.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
need_python_clients
in_namespaces sh -c 'ip link set lo up && exec "$@"' sh "$venv/bin/python" "$here/exporter.py" "$@"
