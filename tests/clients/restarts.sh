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
need javac default-jdk-headless
fetch_kafka
need_go
need_node_modules
need_python_clients
[ "$program" != kafka ] || program=$kafka_lib

folder=$(mktemp -d)
trap 'rm -rf "$folder" "$out"' EXIT
javac -proc:none -cp "$kafka_lib/*" -d "$folder" "$here/java/Relay.java"
tries go -C "$here/go" mod download
tries go -C "$here/go/sarama" mod download
go -C "$here/go" build -o "$folder/franz-go" ./relay
go -C "$here/go/sarama" build -o "$folder/sarama" ./relay

export PYTHONPATH=$here/.. CLASSPATH="$folder:$kafka_lib/*" NODE_PATH=$modules/node_modules KAFKAJS_NO_PARTITIONER_WARNING=1
in_namespaces "$venv/bin/python" "$here/restarts.py" "$folder" "$program" "${2:-100}" "${@:3}"
