#!/usr/bin/env bash
# Starts a broker on a free port with a folder of its own, and runs the client suites against it.
#
#   tests/clients/run.sh BINARY [SUITE…]        suites: kafka-tools kcat python go java node (default: all)
#
# Each suite says in its header what it installs. Everything is bounded in time; the broker ends with the script.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../launcher.sh"
binary=${1:?usage: run.sh BINARY [SUITE…]}
shift
[ $# -gt 0 ] || set -- kcat python go java node kafka-tools

# shellcheck source=../environment.sh
. "$here/../environment.sh"
export CHRONIK_SERVER=$binary
folder=$(mktemp -d)
trap 'stop TERM; rm -rf "$folder"' EXIT
start_broker broker --kafka-port 0 --wal-budget-bytes 256MiB --log-cleaner-backoff-ms 200
await_ready broker || exit 1
port=$(sed -n 's/.*Chronik server ready on [^ ]*:\([0-9]*\) .*/\1/p' "$folder/broker.log")

failures=0
for suite in "$@"; do
    echo "== $suite against $binary on port $port"
    timeout -k 10 1800 "$here/$suite.sh" "127.0.0.1:$port" || failures=$((failures + 1))
    if ! signal 0 broker; then
        echo "error: the broker ended"
        failures=$((failures + 1))
        break
    fi
done
if [ "$failures" != 0 ]; then
    echo "---- the broker's log (last lines)"
    tail -50 "$folder/broker.log"
fi
[ "$failures" = 0 ]
