#!/usr/bin/env bash
# Go's Kafka clients against a running broker: franz-go, segmentio/kafka-go, and an old and a new Sarama.
#
#   tests/clients/go.sh HOST:PORT
#
# Installs, when missing: Go (from the Go module proxy, see lib.sh); the modules of go and go/sarama through the Go module proxy, into Go's
# own module cache.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
broker=${1:?usage: go.sh HOST:PORT}
need_go

program=$cache/go-clients-$$
trap 'rm -f "$program" "$out"' EXIT
if ! (cd "$here/go" && tries go mod download >"$out" 2>&1 && go build -o "$program" . >"$out" 2>&1); then
    cat "$out"
    echo "error: the Go clients do not build"
    exit 1
fi

for client in franz-go kafka-go; do
    check "$client: topics, produce, consume, groups"
    run "$program" "$client" "$broker"
    prints "^$client: done\$"
done

check "kafka-go: a long batch after a removed one"
compacted_topic "go-table-$$"
run "$program" offsets "$broker" "go-table-$$"
prints '^offsets: \[0 2 3\]$'

for modules in old.mod go.mod; do
    check "Sarama $(sed -n 's/.*IBM.sarama //p' "$here/go/sarama/$modules"): each codec, searches by time, groups"
    tries go -C "$here/go/sarama" mod download -modfile "$modules"
    run go -C "$here/go/sarama" run -modfile "$modules" . "$broker"
    prints_count 5 ': done$'
done

summary go
