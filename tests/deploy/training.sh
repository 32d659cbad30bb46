#!/usr/bin/env bash
# The training of the profile-guided build runs to its end. Needs `loadgen` beside the binary. The builds themselves take too long for a test.
#
#   tests/deploy/training.sh BINARY
set -euo pipefail
binary=${1:?usage: training.sh BINARY}
work=$(mktemp -d "$(dirname "$binary")/training.XXXXXX")
trap 'rm -rf "$work"' EXIT
if ! "$(dirname "$0")/../../deploy/train" "$binary" "$(dirname "$binary")/loadgen" "$work/data" 1 2>"$work/log"; then
    cat "$work/log"
    echo "FAIL  the training runs to its end"
    exit 1
fi
echo "ok    the training runs to its end"
