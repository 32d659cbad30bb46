#!/bin/sh
# The simulator, many seeds on all cores.
#   tests/simulate.sh [SEEDS, 500] [FIRST, 0]               one broker
#   tests/simulate.sh --cluster [SEEDS, 200] [FIRST, 0]     clusters of three and five brokers
#   tests/simulate.sh --cluster=TEST [SEEDS] [FIRST]        another test of clusters, such as late:: or coordinators::
#   tests/simulate.sh --parts [SEEDS, 30] [FIRST, 0]        log, segments and replicas by themselves, and damaged disks
#   tests/simulate.sh --mutations                           the deliberate faults that take too long for `cargo test`
#   tests/simulate.sh --founding [STATES, 200000] [RUNS, 2000]   every order of events in the founding of a cluster, so many states in
#                                                           each search, and random histories of 3, 5 and 7 nodes
# `--seconds N` before SEEDS begins no seed after that time; SEEDS may be left out then, and FIRST is 1000.
# Prints what fails with the command that replays it, and seeds per second; for one broker also what the seeds went through.
# CHRONIK_THREADS limits the cores; CHRONIK_PROFILE names another cargo profile than dev.
set -eu
cd "$(dirname "$0")/.."
if [ "${1:-}" = --founding ]; then
    export CHRONIK_FOUNDING_STATES="${2:-200000}" CHRONIK_FOUNDING_RUNS="${3:-2000}"
    cargo test --profile "${CHRONIK_PROFILE:-dev}" --workspace --lib -- --nocapture tests::search:: tests::simulation:: 2>&1 | awk '
        / states, |histories, |after [0-9]+ events|panicked|^[^ ]*error|replays this/ { print; fflush() }
        / states, / { sub(/ states, .*/, ""); sub(/.* /, ""); states += $0 }
        /^test result: ok. [1-9]/ { good = 1 }
        /^test result: FAILED/ { good = 0 }
        END { printf "%d states%s\n", states, good ? ", no violation" : ": FAILED"; exit !good }'
    exit
fi
# Test binaries, each with a part of the names of its tests; and what to build for them.
runs=simulation:acknowledged targets="--test simulation" default=500 options=""
case ${1:-} in
--cluster*)
    runs=cluster:survive_every_fault targets="--test cluster" default=200
    [ "$1" = --cluster ] || runs=cluster:${1#--cluster=}
    shift
    ;;
--parts)
    runs="power_cut: room: replicas: chronik_log:power:: disk:" default=30
    targets="--lib --test power_cut --test room --test replicas --test disk"
    export CHRONIK_DAMAGE=1 CHRONIK_POINTS=150 CHRONIK_REPAIRS=100
    shift
    ;;
--mutations)
    runs="cluster:mutation_ simulation:mutation_" options=--ignored
    targets="--test cluster --test simulation"
    ;;
esac
export RUST_BACKTRACE=0 CHRONIK_THREADS="${CHRONIK_THREADS:-$(nproc)}"
first=0
if [ "${1:-}" = --seconds ]; then
    export CHRONIK_SECONDS="${2:?--seconds needs a number}"
    default=1000000 first=1000
    shift 2
fi
[ -n "$options" ] || export CHRONIK_SEEDS="${1:-$default}" CHRONIK_SEED="${2:-$first}"
profile=${CHRONIK_PROFILE:-dev}
programs=$(cargo test --profile "$profile" --workspace $targets --no-run 2>&1 |
    sed -n 's,.*Executable .* (\(.*\)).*,\1,p')
[ -n "$programs" ] || {
    echo "it does not build: cargo test --profile $profile --workspace $targets"
    exit 1
}
start=$(date +%s%N)
for run in $runs; do
    # raft has a test of the name `cluster` too.
    for program in $(echo "$programs" | grep "/${run%%:*}-[0-9a-f]*$"); do
        "$program" "${run#*:}" $options --nocapture --test-threads 1 2>&1 || true
    done
done |
    awk -v start="$start" '
        /^seed|^replay with|revealed by|^ +[0-9]+ / { print; fflush() }
        / seeds(, [0-9]+ failed)?$/ { count += $1 }
        /^test result: ok/ { good++ }
        /^test result: FAILED/ { bad++ }
        END {
            "date +%s%N" | getline end
            if (count) printf "%d seeds, %.1f seeds/s", count, count * 1e9 / (end - start)
            print good && !bad ? "" : " FAILED"
            exit !good || bad
        }'
