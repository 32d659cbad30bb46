# Shared by the suites that run Kafka's own programs against three brokers. Sourced after lib.sh and launcher.sh.
#
# The suite sets `binary`, defines a function `part_NAME` for each part, and calls `main PART…`.
# shellcheck shell=bash disable=SC2034,SC2154

suite=$(basename "$0" .sh)
WAIT_SECONDS=${WAIT_SECONDS:-150}
folder=$(mktemp -d)
base=$(free_ports 8)
nodes=([1]=127.0.0.1:$((base + 2)) 127.0.0.1:$((base + 4)) 127.0.0.1:$((base + 6)))
brokers=${nodes[1]},${nodes[2]},${nodes[3]}
export CHRONIK_BOOTSTRAP_SERVER=$brokers

java=(java -Xmx384M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData "-Djava.io.tmpdir=$folder" -cp "$kafka_lib/*")
tools=org.apache.kafka.tools

main() {
    local part node
    for part in "$@"; do
        declare -F "part_$part" >/dev/null || { echo "error: there is no part \`$part\`" && exit 2; }
    done
    check "three brokers form a cluster"
    for node in 1 2 3; do start_node $node; done
    for node in 1 2 3; do eventually is_ready $node; done
    for part in "$@"; do
        finish_check
        echo "== $part ($SECONDS s)"
        "part_$part"
    done
    check "all brokers still serve"
    for node in 1 2 3; do eventually is_ready $node; done
    summary "$suite"
}

start_node() {
    start_broker "broker$1" --peers "1@${nodes[1]},2@${nodes[2]},3@${nodes[3]}" --node-id "$1" \
        --bind-addr 127.0.0.1 --shards 1 --wal-budget-bytes 64MiB --log-cleaner-backoff-ms 200 \
        --offsets-topic-num-partitions 3 --transaction-state-log-num-partitions 3 --group-initial-rebalance-delay-ms 0 \
        --group-consumer-min-heartbeat-interval-ms 500 --group-consumer-heartbeat-interval-ms 500 \
        --group-share-heartbeat-interval-ms 500 --group-streams-heartbeat-interval-ms 1000 --group-streams-initial-rebalance-delay-ms 0
}

is_ready() { curl -fsS -m 30 "http://${nodes[$1]}/health/ready"; }
chronik() { timeout 60 "$binary" "$@"; }

# records TOPIC [KCAT_OPTION…]: all committed records. kcat starts much faster than a Java machine.
records() { timeout 60 kcat -b "$brokers" -C -e -q -X isolation.level=read_committed -X fetch.wait.max.ms=20 -t "$@"; }

counts() { records "$1" -s 'value=>q' -f '%k %s\n' | sed -n "s/^$2 //p"; } # counts TOPIC WORD

# eventually COMMAND…: repeats a command or function until it succeeds. Later steps depend on it, so a failure is final.
eventually() {
    local deadline=$((SECONDS + WAIT_SECONDS)) words=$*
    words=${words//$'\n'/ }
    command_line=${words:0:200}
    until "$@" >"$out" 2>&1; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            wrong "did not succeed within $WAIT_SECONDS s"
            summary "$suite"
            exit 1
        fi
        sleep 0.3
    done
}

# is TEXT COMMAND…, shows REGEX COMMAND…: the command succeeds, and prints exactly this text, or such a line.
is() { "${@:2}" >"$folder/found" && diff <(printf '%s' "${1:+$1$'\n'}") "$folder/found"; }
shows() { "${@:2}" >"$folder/found" && cat "$folder/found" && grep -Eq -- "$1" "$folder/found"; }
sorted() { "$@" | sort -n; }

clean() {
    [ "$failed" = 0 ] || tail -n 25 "$folder"/*.log
    stop KILL
    rm -rf "$folder" "$out"
}
trap clean EXIT
trap 'exit 130' INT TERM
