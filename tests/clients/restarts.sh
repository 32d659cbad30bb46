#!/usr/bin/env bash
# Applications on six client libraries produce and consume while three nodes are stopped and killed in turn; see restarts.py.
#
#   tests/clients/restarts.sh BINARY [RESTARTS [CLIENT…]]      by default, 100 restarts and all clients
#
# With `kafka` in place of BINARY, the nodes are Apache Kafka's, which shows whether a failure is the client's own.
# Needs root, and installs what java.sh, go.sh, node.sh and python.sh install. Exit code 77: this machine allows no namespaces.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
program=${1:?usage: restarts.sh BINARY [RESTARTS [CLIENT…]]}
[ "$program" != kafka ] || program=$kafka_lib

folder=$(mktemp -d)
trap 'rm -rf "$folder" "$out"' EXIT
build_relays "$folder"
in_namespaces "$venv/bin/python" "$here/restarts.py" "$folder" "$program" "${2:-100}" "${@:3}"
