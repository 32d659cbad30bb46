#!/usr/bin/env bash
# The manifest in deploy/kubernetes: against the published schemas, and against a real API server with the controllers that make
# pods, endpoints and disruption budgets of it (kubernetes.py).
#
#   tests/deploy/kubernetes.sh
#
# Installs, when missing: kubernetes-validate from PyPI, Debian's etcd-server, and kubernetes-server from conda-forge by micromamba.
# Without micromamba the second half is left out, and the exit code is 77.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
manifest=$here/../../deploy/kubernetes/chronik.yaml
need_python kubernetes-validate kubernetes-validate==1.37.0

check "the manifest matches the schemas of old and new versions"
for version in 1.27 1.37; do
    run "$venv/bin/kubernetes-validate" --strict -k "$version" "$manifest"
    prints_count 3 "passed for resource .* against version $version"
done

if command -v micromamba >/dev/null; then
    servers=$cache/kubernetes-server-1.34
    if [ ! -f "$servers/.complete" ]; then
        echo "installing kubernetes-server into $servers"
        tries micromamba create -y -q -p "$servers" -c conda-forge kubernetes-server=1.34 >"$out" 2>&1 || { cat "$out"; exit 1; }
        touch "$servers/.complete"
    fi
    need etcd etcd-server
    need openssl openssl
    check "a real cluster accepts it, and makes what brokers need of it"
    run "$venv/bin/python" "$here/kubernetes.py" "$servers/bin" "$manifest" "$(free_ports 3)"
else
    summary kubernetes || exit 1
    echo "no micromamba here: the manifest was NOT given to an API server"
    exit 77
fi
summary kubernetes
