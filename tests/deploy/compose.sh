#!/usr/bin/env bash
# deploy/compose.yaml and deploy/seccomp.json, without a container engine. Docker Compose reads the file. Then compose.py runs
# the binary once for each service, with the service's variables, a network namespace of its own, and the seccomp profile.
#
#   tests/deploy/compose.sh BINARY
#
# Needs root and micromamba; exits with 77 without them. Installs, when missing: docker-compose from conda-forge, and Debian's
# python3-seccomp, iproute2 and socat.
set -u
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/clients/lib.sh
. "$here/../clients/lib.sh"
binary=$(realpath "${1:?usage: compose.sh BINARY}")
if ! unshare --net --mount true || ! command -v micromamba >/dev/null; then
    echo "the compose file was NOT checked: that needs root and micromamba"
    exit 77
fi
need ip iproute2
need socat socat
/usr/bin/python3 -c 'import seccomp' 2>/dev/null || install_package python3-seccomp
tools=$cache/docker-compose
if [ ! -f "$tools/.complete" ]; then
    echo "installing docker-compose into $tools"
    tries micromamba create -y -q -p "$tools" -c conda-forge docker-compose >"$out" 2>&1 || { cat "$out"; exit 1; }
    touch "$tools/.complete"
fi
compose=("$tools/bin/docker-compose" -f "$here/../../deploy/compose.yaml")
model=$("${compose[@]}" --profile cluster config --format json) || exit 1

check "without arguments it starts one broker"
run "${compose[@]}" config --services
prints_count 1 .
prints '^chronik$'

# The namespace of process ids ends every broker together with the script.
alone=(unshare --net --mount --pid --fork --kill-child --mount-proc)
for services in chronik "node1 node2 node3"; do
    check "clients on the host and in containers use $services"
    run "${alone[@]}" /usr/bin/python3 "$here/compose.py" "$binary" "$here/../../deploy/seccomp.json" "$services" <<<"$model"
    prints '^every client has read the records$'
done
summary "compose file"
