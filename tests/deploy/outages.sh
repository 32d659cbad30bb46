#!/usr/bin/env bash
# The alert rules and dashboards against a real Prometheus, real brokers and real faults; see outages.py.
#
#   tests/deploy/outages.sh BINARY
#
# Installs Debian's prometheus, iproute2 and strace when missing. Needs 2 GB of memory. Runs in its own namespaces for network,
# mounts and process ids, so nothing outlives it. Exits with 77 if this machine allows no such namespaces.
set -u
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../clients/install.sh
. "$here/../clients/install.sh"
binary=$(realpath "${1:?usage: outages.sh BINARY}")
need prometheus prometheus
need ip iproute2
need strace strace
need_python3

isolated=(unshare --net --mount --pid --fork --kill-child --mount-proc)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)
"${isolated[@]}" true || { echo "NOT CHECKED: this machine allows no network, mount and process namespaces"; exit 77; }
folder=$(mktemp -d)
trap 'rmdir "$folder"' EXIT
"${isolated[@]}" python3 -B "$here/outages.py" "$binary" "$folder"
