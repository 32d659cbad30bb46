#!/bin/sh
# Gives each user in the mounted Secret its password, and lets MONITOR_USER read the metrics.
# templates/users.yaml runs this as a Job, after sign-in.sh.
set -eu
cd /run/chronik/users

mechanism=$(choose_mechanism)
status=0
for name in * .[!.]*; do
    if [ -f "$name" ] && [ "$name" != "$SUPER_USER" ]; then
        as_super_user "$mechanism" user create --if-not-exists --password-file "./$name" -- "$name" &&
            as_super_user "$mechanism" user alter --password-file "./$name" -- "$name" || status=1
    fi
done
if [ -n "${MONITOR_USER:-}" ]; then
    [ -f "$MONITOR_USER" ] || { echo "error: Prometheus signs in as $MONITOR_USER: add that user to sasl.secret, or set serviceMonitor.user." >&2 && exit 1; }
    as_super_user "$mechanism" acl create --principal "User:$MONITOR_USER" --operation describe --cluster
fi
exit $status
