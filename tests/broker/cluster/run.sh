#!/usr/bin/env bash
# Clusters of three processes under every fault: tests/broker/cluster/run.sh [ROUNDS, 3] [PATTERN of the tests]
#
# librdkafka and Apache Kafka's VerifiableProducer write, and everything is read back. The disk of one node is a small
# file system in memory, which only this script and its children see. Where such a one cannot be made, that test is left out,
# and the exit code is 77. Installs Java and Maven if they are missing.
set -euo pipefail
cd "$(dirname "$0")/../../.."
here=tests/clients
. tests/clients/lib.sh
[[ ${1:-3} =~ ^[1-9][0-9]*$ ]] || { echo "error: expected a number of rounds above 0, but found '$1'"; exit 2; }
fetch_kafka

disk=$(mktemp -d)
trap 'rm -rf "$disk" "$out"' EXIT
export CHRONIK_CLUSTER_ROUNDS=${1:-3} CHRONIK_TEST_KAFKA=$kafka_lib CHRONIK_TEST_DISK=$disk
tests=(tests/select.sh chronik-server --test broker -- --ignored --test-threads=1 --nocapture "^cluster::.*${2:-}")
# The broker writes past the page cache, which file systems in memory allow since Linux 6.6.
small='mount -t tmpfs -o size=300M chronik "$CHRONIK_TEST_DISK" &&
    dd if=/dev/zero of="$CHRONIK_TEST_DISK/probe" bs=4096 count=1 oflag=direct status=none && rm "$CHRONIK_TEST_DISK/probe"'
for namespace in "unshare --mount" "unshare --user --map-root-user --mount"; do
    if $namespace sh -c "$small" 2>"$out"; then
        $namespace sh -c "$small"' && exec "$@"' sh "${tests[@]}"
        exit
    fi
done
cat "$out"
"${tests[@]}" --skip=cluster::disk::
echo "NOT CHECKED: a node with a full disk. This machine makes no small file system: run this as root, on Linux 6.6 or newer"
exit 77
