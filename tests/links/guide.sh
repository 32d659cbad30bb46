# Runs the `sh` blocks of docs/migrating.md. The suite sets `links`, `folder` and `secured`.
# shellcheck shell=bash disable=SC2154

page=$links/../../docs/migrating.md

# block N prints the page's Nth block, and step N runs it.
block() { awk -v wanted="$1" '/^```/ { inside = /sh$/ && ++seen == wanted; next } inside' "$page" | sed "s/kafka1:9093/$secured/"; }
step() { run env "PATH=$folder/bin:$PATH" bash -euc "$(block "$1" | grep . || echo false)"; }
