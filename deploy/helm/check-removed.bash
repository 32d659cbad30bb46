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

# Fails, and prints why, unless the pod can be deleted.
is_removed() {
    local found
    # Only a response that has reached this metric is long enough to show a member.
    if ! found=$(metrics "$1") || [[ $found != "HTTP/1.1 200"*'raft_is_leader{topic="__meta"'* ]]; then
        echo "does not respond. If it is no member, set forceUpgrade=true."
        return 1
    fi
    # Releases before 0.5.0 lack the first metric, but show their replicas.
    # A here-string would need a writable file system.
    if echo "$found" | grep -qP '^(chronik_node_stands_by 0|raft_is_leader\{topic="(?!__meta"))'; then
        echo "is still a member. Raise the value of replicas, or run 'chronik-server cluster remove' first."
        return 1
    fi
}

for host; do
    # A decommissioned node reports itself as a member for a few seconds. Then it exits, and its pod starts again.
    until reason=$(is_removed "$host"); do
        [ $SECONDS -lt 60 ] || { echo "error: $host $reason" && exit 1; }
        sleep 2
    done
done
