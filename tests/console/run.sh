#!/usr/bin/env bash
# The web console in headless Chromium, against three real nodes under load, open and secured, and behind nginx.
# Every request and answer is also held against console/openapi.yaml.
#
#   tests/console/run.sh BINARY [--screenshots FOLDER]
#
# With CONSOLE_ASSETS=console/web/dist, the browser gets the script and the styles from that folder instead of the binary.
# CONSOLE_LIMIT_MS shortens the two minutes for which a step waits before it fails.
# Installs, when missing: Chromium and nginx from Debian, the packages of package-lock.json, and the Python clients of tests/clients.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../clients/install.sh
. "$here/../clients/install.sh"
if [[ $# != 1 && ($# != 3 || $2 != --screenshots) ]]; then
    echo "usage: run.sh BINARY [--screenshots FOLDER]"
    exit 2
fi
binary=$(realpath -e "$1")

need_node
need chromium chromium
need nginx nginx
need setpriv util-linux
requirements=$here/../clients/python/requirements.txt
need_python "python-$(cksum <"$requirements" | cut -d' ' -f1)" -r "$requirements"
if ! cmp -s "$here/package-lock.json" "$here/node_modules/.complete"; then
    tries npm ci --prefix "$here" --no-audit --no-fund --ignore-scripts --loglevel error
    cp "$here/package-lock.json" "$here/node_modules/.complete"
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CONSOLE_SERVER=$binary CONSOLE_SCREENSHOTS=${3:-} CONSOLE_CHROMIUM=$(command -v chromium) CONSOLE_PYTHON=$venv/bin/python TMPDIR=$work \
    node --test-reporter=spec "$here/console.test.js"
