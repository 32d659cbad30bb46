#!/usr/bin/env bash
# Every decoder of bytes from outside under libFuzzer, each for so many seconds, from the committed corpus.
#
#   fuzz/run.sh [SECONDS [TARGET…]]      20 s each; without targets all of them, two at once
#   fuzz/run.sh --short                  all of them for at most 5 s each, from a build with little optimisation; always with the
#                                        same inputs, and not for more of them: CI judges changes, not luck
#   fuzz/run.sh --build-short            only the build of --short
#   fuzz/run.sh --in SECONDS             the same inputs; all targets and their build within this time, each for an equal part of it
#
# A target is one line of `DECODERS` in tests/decoders/entries.rs, which `cargo test --test decoders` drives with
# mutations of the same corpus and without libFuzzer. Runs on the stable toolchain. Installs cargo-fuzz when it is
# missing, and fails loudly where it cannot. This crate is outside the workspace: no other build sees it.
#
# New inputs stay in fuzz/target, a finding in fuzz/artifacts: its bytes become a test beside the decoder that they broke.
# `cargo fuzz run TARGET FILE` replays one.
set -euo pipefail
cd "$(dirname "$0")"
. ../tests/clients/install.sh
mode=${1:-} limit=""
# libFuzzer's options for new inputs in every run, and without end.
inputs=(-seed=0 -runs=-1)
same_inputs=(-seed=1 -runs=100000)
if [ "$mode" = --in ]; then
    limit=${2:?--in needs a number of seconds}
    inputs=("${same_inputs[@]}")
    shift
elif [ "$mode" = --short ] || [ "$mode" = --build-short ]; then
    inputs=("${same_inputs[@]}")
    export CARGO_PROFILE_RELEASE_OPT_LEVEL=1
    set -- 5 "${@:2}"
fi
seconds=${1:-20}
shift || true
if ! cargo fuzz --version >/dev/null 2>&1; then
    root=$cache/cargo-fuzz-0.13.2
    if [ ! -x "$root/bin/cargo-fuzz" ]; then
        echo "installing cargo-fuzz into $root"
        tries cargo install --quiet --debug --locked cargo-fuzz --version 0.13.2 --root "$root" || true
    fi
    PATH=$PATH:$root/bin
    cargo fuzz --version || {
        echo "error: cargo-fuzz is missing and could not be installed" >&2
        exit 1
    }
fi
# The stable toolchain has all that libFuzzer needs, behind this switch.
export RUSTC_BOOTSTRAP=1
# Cargo.toml says what this is for.
export CARGO_UNSTABLE_PROFILE_HINT_MOSTLY_UNUSED=true
mapfile -t targets < <(cargo fuzz list)
listed=$(grep -c '^    ("' ../tests/decoders/entries.rs)
if [ "${#targets[@]}" -ne "$listed" ]; then
    echo "error: ${#targets[@]} fuzz targets for $listed decoders in tests/decoders/entries.rs" >&2
    exit 1
fi
[ $# -gt 0 ] && targets=("$@")
cargo fuzz build
[ "$mode" != --build-short ] || exit 0
if [ -n "$limit" ]; then
    # Two at once; a tenth is left for their starts and ends.
    seconds=$(((limit - SECONDS) * 9 / 5 / ${#targets[@]}))
    [ "$seconds" -ge 1 ] || { echo "error: no time was left after the build, so no fuzzer ran: allow more" >&2; exit 1; }
    [ "$seconds" -le 60 ] || seconds=60
fi
programs=target/$(rustc -vV | sed -n 's/^host: //p')/release
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# one TARGET
one() {
    local grown=target/corpus/$1
    mkdir -p "$grown" "artifacts/$1"
    if ! ASAN_OPTIONS=quarantine_size_mb=32 "$programs/$1" "$grown" "corpus/$1" -max_total_time="$seconds" \
        "${inputs[@]}" -max_len=65536 -rss_limit_mb=1024 -timeout=60 -print_final_stats=1 -artifact_prefix="artifacts/$1/" \
        >"$logs/$1" 2>&1; then
        echo "FAILED $1"
        tail -40 "$logs/$1"
        return 1
    fi
    local runs
    runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$logs/$1")
    if [ "${runs:-0}" = 0 ]; then
        echo "FAILED $1: it tried no input"
        return 1
    fi
    echo "ok     $1: $runs inputs in at most $seconds s"
}

failed=0
for ((at = 0; at < ${#targets[@]}; at += 2)); do
    pids=()
    for target in "${targets[@]:at:2}"; do
        one "$target" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid" || failed=1; done
done
exit $failed
