#!/usr/bin/env bash
# Fails unless these pods can be deleted, because their nodes have been decommissioned.
#
#   check-removed.bash HOST…
#
# It reads each pod's metrics, which need no credentials. Strict pods demand TLS and a user, so with SUPER_USER it asks for the
# cluster's status instead. That needs sign-in.sh before this script.
set -u

metrics() (
    exec 3<>"/dev/tcp/$1/9404" || exit
    printf 'GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n' >&3
    timeout 10 cat <&3
)

# Prints `member` or `removed`, or nothing if the pod does not respond.
state_by_metrics() {
    local found
    # Only a response that has reached this metric is long enough to show a member.
    found=$(metrics "$1") && [[ $found == "HTTP/1.1 200"*'raft_is_leader{topic="__meta"'* ]] || return
    # A here-string would need a writable file system.
    echo "$found" | grep -q '^chronik_node_stands_by 0' && echo member || echo removed
}

state_by_status() {
    local found mechanism
    mechanism=$(CHRONIK_BOOTSTRAP_SERVER=$1:9092 choose_mechanism) || return
    found=$(as_super_user "$mechanism" cluster status -b "$1:9092,https://$1:9094" --output json | tr -d ' \n')
    # Only the admin port reports the format level, and which nodes stand by.
    [[ $found == *'"format_level":'[0-9]* ]] || return
    echo "$found" | grep -qP '\{(?=[^{}]*"address":"\Q'"$1"'\E[.:])[^{}]*"stands_by":true' && echo removed || echo member
}

# Fails, and prints why, unless the pod can be deleted.
is_removed() {
    case $(if [ -n "${SUPER_USER:-}" ]; then state_by_status "$1"; else state_by_metrics "$1"; fi) in
    removed) return ;;
    member) echo "is still a member. Raise the value of replicas, or run 'chronik-server cluster remove' first." ;;
    *) echo "does not respond. If it is no member, set forceUpgrade=true." ;;
    esac
    return 1
}

for host; do
    # A decommissioned node reports itself as a member for a few seconds. Then it exits, and its pod starts again.
    until reason=$(is_removed "$host"); do
        [ $SECONDS -lt 60 ] || { echo "error: $host $reason" && exit 1; }
        sleep 2
    done
done
