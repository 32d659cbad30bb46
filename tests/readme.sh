#!/usr/bin/env bash
# Runs the `sh` blocks of README.md, and the recipes in docs/backup.md and docs/security.md, verbatim. Each page gets its
# own shell and an empty directory. The README's DNS example needs three hosts, so tests/discovery/run.py covers it.
#
#   tests/readme.sh BINARY
#
# Nothing is built. BINARY stands in for the result of `cargo run --release`, and `cargo test` does nothing, because CI
# runs it as a step of its own. The blocks have their own network and process namespaces, so their ports are free
# and no broker outlives the script. Needs curl and iproute2. Exits with 77 if this machine allows no such namespaces.
set -euo pipefail
[ $# = 1 ] || { echo "usage: tests/readme.sh BINARY" >&2; exit 2; }
binary=$(realpath -e "$1")
root=$(realpath "$(dirname "$0")/..")
# shellcheck source=environment.sh
. "$root/tests/environment.sh"
limit_seconds=90

for program in curl ip unshare; do
    command -v $program >/dev/null || { echo "error: $program is missing: install it" >&2; exit 1; }
done
isolated=(unshare --net --pid --fork --kill-child --mount-proc)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)
"${isolated[@]}" true || { echo "NOT CHECKED: this machine allows no network and process namespaces"; exit 77; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The README's first command keeps its terminal, so here it goes to the background.
cat >"$work/prelude.sh" <<'END'
set -euo pipefail
trap 'echo "error: this command failed: $BASH_COMMAND"' ERR
ip link set lo up
cargo() {
    case $* in
    "run --release -- standalone")
        target/release/chronik-server standalone &
        until curl -fs localhost:9092/health/ready; do kill -0 $! || return 1; sleep 0.2; done ;;
    test) echo "cargo test is left to CI" ;;
    *) echo "error: tests/readme.sh does not know 'cargo $*'"; return 1 ;;
    esac
}
END

fail() {
    cat output
    echo "FAILED: $page: $1"
    exit 1
}

# Prints the `sh` blocks of $page: all of them, or those in the section with the given heading.
blocks() {
    awk -v wanted="$1" '
        /^```/ { fenced = !fenced; is_shell = ($0 == "```sh"); next }
        !fenced && /^## / { heading = substr($0, 4) }
        is_shell && (wanted == "" || heading == wanted)' "$root/$page"
}

# run PAGE [HEADING [COMMAND]] runs the blocks and then COMMAND in a new directory, and leaves their output in ./output.
run() {
    page=$1
    local heading=${2:-} path=$PATH
    cd "$(mktemp -d -p "$work")"
    mkdir -p target/release
    ln -s "$binary" target/release/chronik-server
    touch output
    blocks "$heading" >page.sh
    [ -s page.sh ] || fail "found no sh block${heading:+ under the heading \"$heading\"}"
    echo "${3:-}" | cat "$work/prelude.sh" page.sh - >blocks.sh
    # The README must set PATH itself; the other pages assume an installed broker.
    [ "$page" = README.md ] || path=$PWD/target/release:$PATH
    # The first process of a namespace ignores SIGTERM. When it ends, the kernel ends all others.
    PATH=$path timeout -s KILL $limit_seconds "${isolated[@]}" bash blocks.sh </dev/null >output 2>&1 ||
        fail "a block failed, or all of them took more than $limit_seconds s"
}

run README.md
grep -qx 'cargo test is left to CI' output || fail "the README does not say 'cargo test'"
grep -qx hello output || fail "the first record was not read back"
for port in 9192 9292 9392; do
    grep -Eq "^ *[123] +localhost:$port " output || fail "the cluster's status lacks the node at port $port"
done

run docs/backup.md "Try a backup and restore"
grep -qx precious output || fail "the record in the bucket was not restored"

# The recipe ends as `alice`, who has no ACL to delete the topic. The second command needs the admin port and its token.
run docs/security.md "Secure a single node" 'chronik-server topic delete wages || true
    SSL_CERT_FILE=certs/ca.pem CHRONIK_ADMIN_TOKEN_FILE=certs/admin-token chronik-server cluster upgrade -b https://localhost:9595'
grep -qx confidential output || fail "the user of the secured broker did not read its record"
grep -q TOPIC_AUTHORIZATION_FAILED output || fail "the secured broker does not enforce its ACLs"

echo "ok: the shell blocks of README.md and the backup and security recipes work"
