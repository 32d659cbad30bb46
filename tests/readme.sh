#!/usr/bin/env bash
# Runs the shell blocks of README.md, as they stand and in one shell, in an empty folder.
#
#   tests/readme.sh BINARY
#
# Nothing is built. BINARY stands in for the result of `cargo run --release`, and `cargo test` does nothing, because CI
# runs it as a step of its own. The blocks have their own network and process namespaces, so the README's ports are free
# and no broker outlives the script. Needs curl and iproute2. Exits with 77 if this machine allows no such namespaces.
set -euo pipefail
[ $# = 1 ] || { echo "usage: tests/readme.sh BINARY" >&2; exit 2; }
binary=$(realpath -e "$1")
readme=$(realpath "$(dirname "$0")/../README.md")
limit_seconds=180

for program in curl ip unshare; do
    command -v $program >/dev/null || { echo "error: $program is missing: install it" >&2; exit 1; }
done
isolated=(unshare --net --pid --fork --kill-child --mount-proc)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)
"${isolated[@]}" true || { echo "NOT CHECKED: this machine allows no network and process namespaces"; exit 77; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/target/release"
ln -s "$binary" "$work/target/release/chronik-server"

# The first command keeps its terminal, so here it goes to the background.
cat >"$work/blocks.sh" <<'END'
set -euo pipefail
trap 'echo "error: this command of README.md failed: $BASH_COMMAND"' ERR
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
awk '/^```/ { inside = ($0 == "```sh"); next } inside' "$readme" >>"$work/blocks.sh"
# The last block ends as `alice`, who has no ACL for this.
echo 'chronik-server topic delete wages || true' >>"$work/blocks.sh"

fail() {
    cat "$work/output"
    echo "FAILED: $1"
    exit 1
}

cd "$work"
# The first process of a namespace ignores SIGTERM. When it ends, the kernel ends all others.
timeout -s KILL $limit_seconds "${isolated[@]}" bash blocks.sh </dev/null >output 2>&1 ||
    fail "a block failed, or all of them took more than $limit_seconds s"
grep -qx 'cargo test is left to CI' output || fail "the README does not say 'cargo test'"
grep -qx hello output || fail "the first record was not read back"
grep -qx precious output || fail "the record in the bucket was not restored"
grep -qx confidential output || fail "the user of the secured broker did not read its record"
grep -q TOPIC_AUTHORIZATION_FAILED output || fail "the secured broker does not enforce its ACLs"
for port in 9192 9292 9392; do
    grep -Eq "^ *[123] +localhost:$port " output || fail "the cluster's status lacks the node at port $port"
done
echo "ok: the shell blocks of README.md work"
