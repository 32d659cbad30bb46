#!/usr/bin/env bash
# Fails unless these pods can be deleted, because their nodes have been decommissioned.
#
#   check-removed.bash HOST…
#
# It reads each pod's metrics, which need no credentials.
set -u

metrics() (
    exec 3<>"/dev/tcp/$1/9404" || exit
    printf 'GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n' >&3
    timeout 10 cat <&3
)

for host; do
    # A decommissioned node exits, and its pod starts again.
    until found=$(metrics "$host") && [[ $found = "HTTP/1.1 200"* ]]; do
        [ $SECONDS -lt 60 ] || { echo "error: $host does not respond. If it is no member, set forceUpgrade=true." && exit 1; }
        sleep 1
    done
    # Releases before 0.5.0 lack the first metric, but show their replicas.
    # A here-string would need a writable file system.
    if echo "$found" | grep -qP '^(chronik_node_stands_by 0|raft_is_leader\{topic="(?!__meta"))'; then
        echo "error: $host is still a member. Raise the value of replicas, or run 'chronik-server cluster remove' first."
        exit 1
    fi
done
