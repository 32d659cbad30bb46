#!/usr/bin/env bash
# Checks that the library crates still offer every public item of the releases, at the same path and with the same signature.
# It also rejects a new public enum or struct that cannot grow: mark it #[non_exhaustive], or #[doc(hidden)], or make it private.
#
#   tests/public-api.sh [COMMIT]        default: the last release
#
# Every item of 0.4.0 is protected, hidden or not. Of later releases, only the items without #[doc(hidden)] are.
# It compares rustdoc's JSON, follows re-exports between our crates, and ignores version numbers. A new field, variant or required
# trait item fails too, if a program could list all of them. An `async fn` may become a `fn` that returns a future.
# It does not see behaviour, the values of constants and discriminants, braces added to a unit struct or variant, the auto traits
# of returned futures, the lifetimes that `impl Trait` captures implicitly, the methods of types without a public path, or the versions of other projects' types.
# Exits with 77 if this clone does not have the commit.
set -euo pipefail
[ $# -le 1 ] || { sed -n '2,/^set/{s/^# \{0,1\}//p}' "$0" >&2; exit 2; }
cd "$(dirname "$0")/.."
last=763679c
# 0.4.0. Unlike `last`, this never changes.
complete=37d7be3
for release in "${1:-$last}" $complete; do
    if ! git rev-parse --verify --quiet "$release^{commit}" >/dev/null; then
        echo "NOT CHECKED: this clone does not have the commit $release; \`git fetch --unshallow\` gets the history" >&2
        exit 77
    fi
done
. tests/clients/install.sh
need_python3

# In the usual target directory, the variables of `describe` would make cargo build the dependencies again.
target=$(realpath -m "${CARGO_TARGET_DIR:-target}/public-api")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# describe WORKSPACE: writes one JSON file for each library crate into $target/doc.
describe() {
    rm -rf "$target/doc"
    RUSTC_BOOTSTRAP=1 CFLAGS=-O0 RUSTDOCFLAGS="-Zunstable-options --output-format json --document-hidden-items --cap-lints allow" \
        cargo doc --quiet --locked --workspace --lib --no-deps --manifest-path "$1/Cargo.toml" --target-dir "$target"
}

# describe_release COMMIT: sets `released` to a directory with its JSON files.
describe_release() {
    local commit
    commit=$(git rev-parse "$1^{commit}")
    released=$target/$commit-$(rustc --version | cksum | cut -d' ' -f1)
    [ ! -d "$released" ] || return 0
    mkdir "$work/$commit"
    git archive "$commit" | tar --touch -x -C "$work/$commit"
    # With this tree's profiles, both revisions share their dependencies.
    git show "$commit:Cargo.toml" | awk '/^\[/ { profile = /^\[profile/ } !profile' >"$work/$commit/Cargo.toml"
    awk '/^\[/ { profile = /^\[profile/ } profile' Cargo.toml >>"$work/$commit/Cargo.toml"
    # A wrapper gives the release's crates other file names. Otherwise cargo would take them for fresh builds of this tree.
    RUSTC_WORKSPACE_WRAPPER=/usr/bin/env describe "$work/$commit"
    mv "$target/doc" "$released"
}

describe_release $complete
baselines=("$released")
describe_release "${1:-$last}"
if git merge-base --is-ancestor "${1:-$last}" $complete; then baselines=("$released"); else baselines+=("$released"); fi
describe .
python3 -B tests/public-api/compare.py "${baselines[0]}" "$target/doc" "${baselines[@]:1}"
