#!/usr/bin/env bash
# The chart in deploy/helm. With Helm 3 and 4, helm.py checks what it renders. Then helm_pods.py runs the binary as its pods.
#
#   tests/deploy/helm.sh BINARY
#
# Needs root and micromamba; exits with 77 without them. Installs, when missing: Helm and SeaweedFS from conda-forge,
# kubernetes-validate from PyPI, and Debian's curl, dnsmasq-base, iproute2, openssl, prometheus and socat.
set -u
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/clients/lib.sh
. "$here/../clients/lib.sh"
binary=$(realpath "${1:?usage: helm.sh BINARY}")
# The namespace of process ids ends every broker together with the script.
alone=(unshare --net --mount --pid --fork --kill-child --mount-proc)
if ! "${alone[@]}" true || ! command -v micromamba >/dev/null; then
    echo "the Helm chart was NOT checked: that needs root and micromamba"
    exit 77
fi
need curl curl
need dnsmasq dnsmasq-base
need ip iproute2
need openssl openssl
need prometheus prometheus
need socat socat
need_python kubernetes-validate kubernetes-validate==1.37.0
"$here/../backup/install.sh" weed >"$out" || { cat "$out"; exit 1; }

# The chart supports both major versions. CI cannot install later releases from conda-forge.
for version in 3.19.0 4.2.0; do
    tools=$cache/helm-$version
    if [ ! -f "$tools/.complete" ]; then
        echo "installing Helm $version into $tools"
        rm -rf "$tools"
        tries micromamba create -q -y -r "$cache/micromamba" -p "$tools" --override-channels -c conda-forge \
            "kubernetes-helm==$version" || exit 1
        touch "$tools/.complete"
    fi
    with_tools=(env "PATH=$tools/bin:$venv/bin:$PATH")
    check "Helm $version renders the manifest by default, keeps text intact, and rejects bad values"
    run "$tools/bin/helm" lint --strict "$here/../../deploy/helm"
    run "${with_tools[@]}" python "$here/helm.py" "$binary"
done

check "three pods use the rendered settings for TLS, users, a bucket, external access, racks, the registry and the strict profile"
run "${alone[@]}" "${with_tools[@]}" python "$here/helm_pods.py" "$binary"
summary "Helm chart"
