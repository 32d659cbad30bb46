#!/usr/bin/env bash
# Runs the manual's recipes and the scripts of deploy/ on a cluster that is set up as in production.
#
#   tests/production/run.sh BINARY [CHECK…] [--last-release BINARY] [--logs DIRECTORY] [--list]
#
# A CHECK is a module of checks/, or one of its functions. Needs root, and exits with 77 if this machine allows no namespaces.
set -u
here=$(cd "$(dirname "$0")/../clients" && pwd)
# shellcheck source=../clients/lib.sh
. "$here/lib.sh"
for program in curl jq openssl prometheus rsync; do need $program $program; done
need_python_clients
PYTHONPATH=$here/..:$here/../backup in_namespaces "$venv/bin/python" -B "$here/../production/main.py" "$@"
