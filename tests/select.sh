#!/usr/bin/env bash
# Runs some tests of one package, and fails if the selection is empty. `cargo test FILTER` passes then, so a script that calls it
# stops checking when a test is renamed.
#
#   tests/select.sh PACKAGE CARGO_OPTION… [-- PATTERN… TEST_OPTION…]
#   tests/select.sh chronik-server --test broker -- ^kill:: --test-threads=1
#
# A PATTERN is an extended regular expression for the full names of tests, and each one must match a test that runs. Without a
# pattern all tests run. A TEST_OPTION begins with `--`, and has its value after `=`. The cargo options must name targets, such
# as --lib, --tests or --test NAME.
#
# Cargo builds for the whole workspace, so that no dependency is compiled again with other features. It then starts this script
# as the runner of each test program, and the runner passes over the programs of other packages.
set -euo pipefail

main() {
    local cargo_options=() pattern
    if [ $# -lt 2 ]; then
        echo "usage: tests/select.sh PACKAGE CARGO_OPTION… [-- PATTERN… TEST_OPTION…]" >&2
        exit 2
    fi
    cd "$(dirname "$0")/.."
    export SELECT_PACKAGE=$1
    shift
    while [ $# -gt 0 ] && [ "$1" != -- ]; do
        cargo_options+=("$1")
        shift
    done
    [ $# = 0 ] || shift
    split_arguments "$@"
    # The runners write the patterns that matched to this file.
    SELECT_MATCHED=$(mktemp)
    export SELECT_MATCHED
    trap 'rm -f "$SELECT_MATCHED"' EXIT
    cargo test --quiet --workspace --locked --config 'target."cfg(all())".runner = ["tests/select.sh", "--runner"]' \
        "${cargo_options[@]}" -- "$@"
    for pattern in "${patterns[@]}"; do
        if ! grep -qxF -- "$pattern" "$SELECT_MATCHED"; then
            echo "error: '$pattern' matches no test that runs in $SELECT_PACKAGE ${cargo_options[*]} ${options[*]}" >&2
            exit 1
        fi
    done
}

# runner PROGRAM PATTERN… TEST_OPTION…
runner() {
    local program=$1 names ignored pattern name chosen=()
    [ "$CARGO_PKG_NAME" = "$SELECT_PACKAGE" ] || return 0
    split_arguments "${@:2}"
    names=$(list "$program" "${options[@]}")
    # The list has the ignored tests too, which do not run unless an option says so.
    if [[ " ${options[*]} " != *[-]ignored\ * ]]; then
        ignored=$(list "$program" --ignored)
        names=$(comm -23 <(echo "$names") <(echo "$ignored"))
    fi
    for pattern in "${patterns[@]}"; do
        for name in $names; do
            [[ $name =~ $pattern ]] || continue
            chosen+=("$name")
            echo "$pattern" >>"$SELECT_MATCHED"
        done
    done
    [ ${#chosen[@]} = 0 ] || exec "$program" "${options[@]}" --exact "${chosen[@]}"
}

# list PROGRAM TEST_OPTION…
list() { "$@" --list | sed -n 's/: test$//p' | sort; }

# split_arguments PATTERN… TEST_OPTION…: sets `patterns` and `options`.
split_arguments() {
    local word
    patterns=() options=()
    for word in "$@"; do
        case $word in
        # Cargo passes its own --quiet on, with which the tests would not be named.
        --quiet) ;;
        -*) options+=("$word") ;;
        *) patterns+=("$word") ;;
        esac
    done
    [ ${#patterns[@]} -gt 0 ] || patterns=(.)
}

if [ "${1:-}" = --runner ]; then runner "${@:2}"; else main "$@"; fi
