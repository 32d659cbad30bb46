#!/usr/bin/env bash
# Configuration, rules and dashboards for Prometheus and Grafana, as far as that needs no broker.
#
#   tests/deploy/monitoring.sh
#
# Installs Debian's prometheus (for promtool) when missing.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
need promtool prometheus
need_python3
rules=$here/../../deploy/prometheus/chronik.rules.yml

check "Prometheus accepts its configuration, also the part for Kubernetes"
configuration=$here/../../deploy/prometheus/prometheus.yml
run promtool check config "$configuration"
work=$(mktemp -d)
trap 'rm -rf "$work" "$out"' EXIT
cp "$rules" "$work"
sed -e '/^  - job_name/,/^$/d' -e '/^  # - job_name/,$s/^  # /  /' "$configuration" >"$work/prometheus.yml"
grep -q '^  - job_name' "$work/prometheus.yml" || wrong "there is no part for Kubernetes"
run promtool check config "$work/prometheus.yml"

check "alerts fire when they should, and only then"
run promtool test rules "$here/alerts.yml"

check "every alert is tested both ways"
alerts=$(sed -n 's/^ *- alert: //p' "$rules")
[ -n "$alerts" ] || wrong "found no alert in $rules"
for alert in $alerts; do
    grep -q "alertname: $alert$" "$here/alerts.yml" || wrong "no test in which $alert fires"
    [ "$(grep -c "alertname: $alert, exp_alerts: \[\]" "$here/alerts.yml")" -ge 2 ] ||
        wrong "$alert needs two tests in which it does not fire: a healthy cluster, and a fault that is too short"
done

check "the dashboards follow the rules of Grafana's linter"
run "$here/dashboards.py" rules
summary monitoring
