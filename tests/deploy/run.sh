#!/usr/bin/env bash
# Everything in deploy/, each piece as its users load it. What runs a cluster or a container takes most of the time.
#
#   tests/deploy/run.sh BINARY [PART…]        parts: monitoring cluster package container release compose kubernetes helm training (default: all)
#
# Each part says in its header what it needs, and installs it.
set -u
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../environment.sh
. "$here/../environment.sh"
binary=${1:?usage: run.sh BINARY [PART…]}
shift
[ $# -gt 0 ] || set -- monitoring cluster package container release compose kubernetes helm training

result=0
for part in "$@"; do
    echo "== $part"
    status=0
    "$here/$part.sh" "$binary" || status=$?
    # 77: this machine cannot do it, as the part has said.
    case $status in
    0) ;;
    77) result=77 ;;
    *) exit 1 ;;
    esac
done
exit $result
