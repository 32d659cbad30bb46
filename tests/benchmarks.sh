#!/usr/bin/env bash
# Runs each Python benchmark and the production rows briefly through perf/run, in their own network and process namespaces. It judges no speed.
#
#   tests/benchmarks.sh BINARY TOOLS_DIR        TOOLS_DIR has hosts, loadgen and measure
#
# Needs root, and 10 GiB in TMPDIR. Exits with 77 if this machine lacks the namespaces, or the capped volumes of perf/writes.py.
set -euo pipefail
[ $# = 2 ] || { echo "usage: tests/benchmarks.sh BINARY TOOLS_DIR" >&2; exit 2; }
binary=$(realpath -e "$1")
tools=$(realpath -e "$2")
loadgen=$(realpath -e "$2/loadgen")
cd "$(dirname "$0")/.."
. tests/clients/install.sh

fail() { echo "error: $*" >&2; exit 1; }
cannot() { echo "NOT CHECKED: $*"; exit 77; }

# scale.py and balance.py have their own steps in .ci/run.
scripts=$(perf/run scripts)
while read -r script _; do
    [[ $script =~ ^(scale|balance)\.py$ ]] || grep -q "^briefly $script " tests/benchmarks.sh ||
        fail "perf/$script is not covered: add it to tests/benchmarks.sh"
done <<<"$scripts"

# The shell remains process 1, because a benchmark in its place would ignore SIGTERM.
isolated=(unshare --net --pid --fork --kill-child --mount-proc sh -c 'ip link set lo up && "$@"; exit' sh)
need ip iproute2
need kcat kcat
"${isolated[@]}" true || cannot "network and process namespaces are not available: run this as root"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

briefly() {
    echo "== after $SECONDS s: perf/run $*"
    SCALE=0.02 TURNS=1 TMPDIR=$work "${isolated[@]}" perf/run "$@" || fail "perf/run $* has failed"
}

CHRONIK_WAL_BUDGET_BYTES=128MiB briefly --built "$tools" --server "$binary" --work "$work" --out "$work/results" \
    --no-kafka --rounds 1 --scale 0.02 production production-16k production-one-node
briefly console.py --server "$binary" --loadgen "$loadgen" --rounds 1 --seconds 3
briefly jobs.py "$binary"
briefly links.py "$binary" promotion
briefly ordering.py "$binary" turns
briefly ordering.py "$binary" backlog
briefly paired.py fetch "$binary" "$binary" --loadgen "$loadgen" --rounds 2 --seconds 1
briefly paired_secured.py "$binary" "$binary" --strict --rounds 2 --requests 1000
briefly queues.py "$binary" failover
briefly queues.py "$binary" order
briefly queues.py "$binary" memory
briefly reads.py tls,follower "chronik=$binary"
briefly schemas.py "$binary"
briefly validation.py "$binary"
"$tools/hosts" simulate --shards 8 --disks 4 --scale 0.02 || fail "hosts simulate has failed"
"${isolated[@]}" "$tools/hosts" check --scale 0.01 "$binary" "$work" || fail "hosts check has failed"

need losetup mount
need mkfs.xfs xfsprogs
if ! { [ -w /sys/fs/cgroup/blkio ] && grep -q ':blkio:/$' /proc/self/cgroup && losetup --find >/dev/null; }; then
    cannot "writes.py and recovery.py need a loop device, and the root group of cgroup v1's blkio controller"
fi
briefly writes.py many "chronik=$binary --wal-budget-bytes 64MiB" --turns 1 --seconds 3
briefly fast.py --count 2 --gibibytes 2 xfs mountpoint "{}/1"
CHRONIK_WAL_BUDGET_BYTES=128MiB briefly --built "$tools" --server "$binary" --fast ext4 --out "$work/fast" --no-kafka --rounds 1 --scale 0.02 production-one-node
briefly recovery.py restart "chronik=$binary --wal-budget-bytes 64MiB" --turns 1 --gibibytes 1
echo "all benchmarks have run in $SECONDS s"
