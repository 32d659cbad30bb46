#!/usr/bin/env bash
# The manifest in deploy/kubernetes: against the published schemas. engines/run.sh runs it on a real cluster.
#
#   tests/deploy/kubernetes.sh
#
# Installs, when missing: kubernetes-validate from PyPI.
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
summary kubernetes
