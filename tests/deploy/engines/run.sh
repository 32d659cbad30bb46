#!/usr/bin/env bash
# The chart, the manifest and the Compose file on a real kubelet and a real Docker engine, without an image registry.
#
#   tests/deploy/engines/run.sh BINARY [TEST…]      the tests of checks.py, by default all
#
# Everything runs in namespaces without a route to the outside, and in control groups below the caller's. It ends with this script.
# Needs root, Debian, micromamba and control groups of version 1; exits with 77 without them. The engines are unpacked into the
# cache directory, because their packages would start services.
set -eu
engines=$(cd "$(dirname "$0")" && pwd)
here=$engines/../../clients
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
binary=$(realpath "${1:?usage: run.sh BINARY [TEST…]}")
if [ "$(id -u)" != 0 ] || [ ! -d /sys/fs/cgroup/memory ] || ! command -v micromamba >/dev/null; then
    echo "the real engines were NOT checked: that needs root, micromamba and control groups of version 1"
    exit 77
fi
need buildah buildah
need ip iproute2
need iptables iptables
need mmdebstrap mmdebstrap
need openssl openssl
need strip binutils

tools=$cache/engines-2
if [ ! -f "$tools/.complete" ]; then
    echo "installing Kubernetes, Docker and a base image into $tools"
    rm -rf "$tools"
    # CI cannot install a later Kubernetes from conda-forge.
    tries micromamba create -q -y -p "$tools" --override-channels -c conda-forge \
        kubernetes-{server,client}=1.34 kubernetes-helm=4 etcd coredns docker-compose=5
    (cd "$tools" && tries apt_get update && tries apt_get download catatonit containerd containernetworking-plugins docker.io runc) >"$out"
    for package in "$tools"/*.deb; do dpkg-deb --extract "$package" "$tools"; done
    unshare --mount mmdebstrap --quiet --variant=essential bookworm "$tools/base.tar"
    touch "$tools/.complete"
fi

work=$(mktemp -d)
groups=()
clean() {
    [ ${#groups[@]} = 0 ] || tries find "${groups[@]}" -depth -type d -delete
    rm -rf --one-file-system "$work" "$out"
}
trap clean EXIT
build_relays "$work"

while IFS=: read -r _ name path; do
    name=${name#name=}
    group=/sys/fs/cgroup/${name:-unified}$path/chronik-engines-$$
    [ -d "${group%/*}" ] || continue
    mkdir "$group"
    groups+=("$group")
    [ "$name" != cpuset ] || cp "$group"/../cpuset.{cpus,mems} "$group"
done </proc/self/cgroup
(
    for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
    cd "$work"
    export ENGINES_TOOLS=$tools ENGINES_BINARY=$binary PATH=$tools/bin:$tools/usr/bin:$tools/usr/sbin:$PATH
    exec unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc \
        catatonit -- "$venv/bin/python" -B "$engines/checks.py" --verbose "${@:2}"
)
