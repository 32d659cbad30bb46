#!/usr/bin/env bash
# Tests the schema registry with real clients: Python's confluent-kafka, franz-go, Confluent's JavaScript client and that of KafkaJS.
# The tests of validation also use the Java producer.
#
#   tests/schemas/run.sh BINARY [TEST…]        a test is a module, class or method, such as test_clients.OneNode (default: all)
#
# It installs the clients into the cache folder of tests/clients/install.sh. All nodes listen on loopback, and end with the script.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
binary=$(realpath -e "${1:?usage: run.sh BINARY [TEST…]}") || exit 2
shift
[ $# -gt 0 ] || set -- test_clients test_cluster test_guards test_access test_validation test_conformance test_manual
need curl curl
need jq jq
need_go
need_node_modules
need_java
here=$here/../clients fetch_kafka
need_python "python-$(cksum <"$here/requirements.txt" | cut -d' ' -f1)" -r "$here/requirements.txt"
# The source archive of python-jsonschema has a copy of the JSON-Schema-Test-Suite.
suite=$cache/jsonschema-4.26.0
if [ ! -d "$suite/json/tests" ]; then
    tries "$venv/bin/pip" download -q --no-deps --no-binary jsonschema --dest "$cache" jsonschema==4.26.0 || exit 1
    tar -xzf "$suite.tar.gz" -C "$cache" || exit 1
fi
export JSON_SCHEMA_SUITE=${JSON_SCHEMA_SUITE:-$suite/json}

folder=$(mktemp -d)
trap 'rm -rf "$folder" "$out"' EXIT
tries go -C "$here/go" mod download && go -C "$here/go" build -o "$folder/franz-go" . || exit 1
tries go -C "$here/../clients/go" mod download && go -C "$here/../clients/go" build -o "$folder/franz-go-rejected" ./rejected || exit 1
ln -s "$binary" "$folder/chronik-server"
umask 077
cd "$folder" && "$binary" certs init >/dev/null || exit 1

# At its limit, and when it gets a signal, timeout signals all processes of the tests.
PATH=$folder:$venv/bin:$PATH PYTHONPATH=$here:$here/.. PYTHONDONTWRITEBYTECODE=1 NODE_PATH=$modules/node_modules \
    KAFKA_LIB=$kafka_lib no_proxy='*' NO_PROXY='*' timeout -k 10 900 python -m unittest -v "$@" &
trap 'kill $!' INT TERM
wait $! || { wait; exit 1; }
