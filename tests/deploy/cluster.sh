#!/usr/bin/env bash
# What operators of a cluster use, against three running brokers: Prometheus with the configuration and rules of
# deploy/prometheus, the queries of all dashboards, and deploy/rolling-restart under load.
#
#   tests/deploy/cluster.sh BINARY
#
# Installs Debian's prometheus and curl when missing.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
. "$here/../launcher.sh"
binary=$(realpath "${1:?usage: cluster.sh BINARY}")
need prometheus prometheus
need curl curl
need_python3

export folder binary peers
folder=$(mktemp -d)
base=$(free_ports 8)
ports=($((base + 2)) $((base + 4)) $((base + 6)))
nodes=("localhost:${ports[0]}" "localhost:${ports[1]}" "localhost:${ports[2]}")
prometheus=http://127.0.0.1:$base
peers=1@${nodes[0]},2@${nodes[1]},3@${nodes[2]}
export CHRONIK_BOOTSTRAP_SERVER=${nodes[0]},${nodes[1]},${nodes[2]}

begin() { start_broker "$1" --peers "$peers" --node-id "$1" --shards 1 --wal-budget-bytes 67108864; }
trap 'touch "$folder/enough"; stop KILL; wait 2>/dev/null; rm -rf "$folder"' EXIT

# within SECONDS COMMAND…: must succeed by then, and is repeated until it does. Like `run`, also for functions.
within() {
    local until=$((SECONDS + $1))
    shift
    command_line=$*
    until "$@" >"$out" 2>&1; do
        [ "$SECONDS" -lt "$until" ] || { wrong "did not succeed in time"; return; }
        sleep 0.3
    done
}

asked() { curl -fsS -m 5 -G "$prometheus/api/v1/$1" "${@:2}"; }

# The state and name of each alert, and the health of each rule; fails if a rule cannot be evaluated.
alerts() {
    asked rules | grep -oE '"state":"[a-z]+","name":"[^"]+"|"health":"[a-z]+"' | tee "$folder/alerts"
    grep -q '"health":"ok"' "$folder/alerts" && ! grep -E '"health":"(err|unknown)"' "$folder/alerts"
}

# Some alerts depend on the speed and the disk of this machine; those wait for minutes before they fire.
none_raised() {
    alerts >/dev/null && ! grep -vE 'inactive|health|"pending","name":"Chronik(Disk|Produce|Processor)' "$folder/alerts"
}

# raised NAME…
raised() {
    local name
    alerts || return 1
    for name in "$@"; do grep -qE "\"(pending|firing)\",\"name\":\"$name\"" "$folder/alerts" || return 1; done
}

# shows QUERY: the query has a result.
shows() { asked query --data-urlencode "query=$1" | grep -q '"value"'; }

check "three nodes and a Prometheus that scrapes them"
for id in 1 2 3; do begin "$id"; done
sed -e "s/node1.example.com:9404/${nodes[0]}/; s/node2.example.com:9404/${nodes[1]}/; s/node3.example.com:9404/${nodes[2]}/" \
    -e 's/_interval: 15s/_interval: 1s/' "$here/../../deploy/prometheus/prometheus.yml" >"$folder/prometheus.yml"
cp "$here/../../deploy/prometheus/chronik.rules.yml" "$folder"
start prometheus prometheus --config.file="$folder/prometheus.yml" --storage.tsdb.path="$folder/prometheus" \
    --web.listen-address="${prometheus#http://}"
within 120 "$binary" topic create orders --partitions 6
within 120 shows 'sum(up) == 3'
if [ "$current_ok" = 0 ]; then
    tail -n 20 "$folder"/[123].log
    summary "operators' tools"
    exit 1
fi

# Records flow from here on; each is numbered.
(
    number=0
    until [ -e "$folder/enough" ]; do
        echo $((number += 1))
        sleep 0.02
    done
    echo "$number" >"$folder/count"
) | "$binary" produce orders 2>"$folder/produced" &
producer=$!
"$binary" consume orders --from-beginning >"$folder/consumed" 2>"$folder/consumer.log" &
consumer=$!
run "$binary" group reset-offsets billing --topic orders --to earliest
fails "$binary" topic describe absent

check "every broker is restarted while clients write and read"
restart() {
    local id
    for id in 1 2 3; do [[ $peers != *"$id@localhost:$1"* ]] || { stop TERM "$id"; begin "$id"; }; done
}
export -f restart begin start start_broker stop
PATIENCE=240 run "$here/../../deploy/rolling-restart" 'restart $PORT' "${nodes[@]}"
prints '^restarted 3 brokers; all replicas are in sync$'
prints_count 3 '^restarting localhost:'

check "a broker that was not restarted is not taken for one that was"
PATIENCE=5 fails "$here/../../deploy/rolling-restart" true "${nodes[@]}"
prints "^error: ${nodes[0]} has not started anew"

check "every query of the dashboards has data, and no alert is raised"
run "$binary" group reset-offsets billing --topic orders --to 3
within 120 "$here/dashboards.py" healthy "$prometheus"
within 120 none_raised

check "dashboards and alerts show that a node is down"
stop KILL 3
within 120 "$here/dashboards.py" degraded "$prometheus"
within 120 raised ChronikNodeDown ChronikPartitionsUnderReplicated

check "nothing is restarted while a node is down"
PATIENCE=1 fails "$here/../../deploy/rolling-restart" 'touch "$folder/restarted"' "${nodes[0]}" "${nodes[1]}"
prints '^error: the cluster is not in order'
[ ! -e "$folder/restarted" ] || wrong "a broker was restarted"

check "no client failed, and each record was written and read once"
touch "$folder/enough"
wait "$producer" || wrong "the producer failed: $(cat "$folder/produced")"
due=$(cat "$folder/count")
has_all() { [ "$(wc -l <"$folder/consumed")" -ge "$due" ]; }
within 120 has_all
kill -INT "$consumer"
wait "$consumer" || wrong "the consumer failed: $(cat "$folder/consumer.log")"
[ "$due" -gt 100 ] && [ "$(sort -n "$folder/consumed")" = "$(seq "$due")" ] ||
    wrong "$(wc -l <"$folder/consumed") records were read instead of $due"

summary "operators' tools"
