#!/usr/bin/env bash
# deploy/chronik.service is a unit that systemd understands: no unknown key, no wrong value.
#
#   tests/systemd-unit.sh
#
# Fails without systemd-analyze, which .ci/run installs.
set -eu
cd "$(dirname "$0")/.."
if ! command -v systemd-analyze >/dev/null; then
    echo "error: systemd-analyze is missing: install the package systemd"
    exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The programs of the unit need not be installed here.
sed 's|^\(Exec[A-Za-z]*=\)[^ ]*|\1/bin/true|' deploy/chronik.service >"$work/chronik.service"
# An unknown key or a wrong value gets only a warning, and status 0.
if ! said=$(systemd-analyze verify --recursive-errors=no "$work/chronik.service" 2>&1) || [ -n "$said" ]; then
    echo "$said"
    echo "error: systemd finds fault with deploy/chronik.service"
    exit 1
fi
echo "ok    deploy/chronik.service"
