#!/usr/bin/env bash
# Builds the simulator optimised, and runs many seeds on all cores.
#   tests/simulate.sh --search [SECONDS, 60] [TEST]         fresh seeds of the simulated operator, or of another test of clusters
#   tests/simulate.sh --long                                the long simulations, and the long variants of those in `cargo test`
#   tests/simulate.sh [SEEDS, 500] [FIRST, 0]               one broker
#   tests/simulate.sh --cluster [SEEDS, 200] [FIRST, 0]     clusters of three and five brokers
#   tests/simulate.sh --cluster=TEST [SEEDS] [FIRST]        another test of clusters, such as late:: or coordinators::
#   tests/simulate.sh --parts [SEEDS, 30] [FIRST, 0]        log, segments and replicas by themselves, and damaged disks
#   tests/simulate.sh --mutations                           the deliberate faults that take too long for `cargo test`
#   tests/simulate.sh --large                               66 nodes, and 30 nodes with 100,000 partitions
#   tests/simulate.sh --day                                 three sites for a day, with jitter and loss
#   tests/simulate.sh --formation [STATES, 200000] [RUNS, 2000]   every order of events in the formation of a cluster, so many states in
#                                                           each search, and random histories of 3, 5 and 7 nodes
# FIRST may be `fresh`, which is a random seed. With several values of FIRST, SEEDS seeds run from each.
# `--seconds N` before SEEDS begins no seed after that time; SEEDS may be left out then, and FIRST is 1000.
# Prints what fails with the command that replays it, and seeds per second; for one broker also what the seeds went through,
# and for the operator the simulated hours.
# Fails if a test fails, if a program aborts, or if a pattern of the table below matches no test.
# CHRONIK_THREADS limits the cores; CHRONIK_PROFILE=dev uses the build of `cargo test`. With CHRONIK_ROUND_TRIP_MS,
# all brokers of a cluster are so far apart.
set -eu
cd "$(dirname "$0")/.."

# The tests of each mode, as arguments of tests/select.sh.
table() {
    cat <<END
broker     chronik-simulated  --test simulated  -- ^simulation::acknowledged
cluster    chronik-simulated  --test simulated  -- ^cluster::.*${cluster_test#cluster::}
parts      chronik-wal        --test wal        -- ^power_cut:: ^space::
parts      chronik-shards     --test shards     -- ^replicas::
parts      chronik-log        --lib             -- ^tests::power:: ^tests::cache_model::the_cache
parts      chronik-simulated  --test simulated  -- ^disk:: --include-ignored
long       chronik-simulated  --test simulated  -- . --include-ignored --skip=mutation_ --skip=a_day_ --skip=cluster::large::
long       chronik-simulated  --test simulated  -- ^cluster::large::
mutations  chronik-simulated  --test simulated  -- ^cluster::.*mutation_ ^simulation::.*mutation_ --ignored
large      chronik-simulated  --test simulated  -- ^cluster::large:: --ignored
day        chronik-simulated  --test simulated  -- ^cluster::sites::.*a_day_ --ignored
formation  chronik-formation  --lib             -- ^tests::search:: ^tests::simulation::
END
}

# count NAME VALUE: exports a number of things to try. With none, or with one that they cannot read, the tests would pass.
count() {
    [[ $2 =~ ^[1-9][0-9]*$ ]] || { echo "error: expected a number above 0, but found '$2'" >&2; exit 2; }
    export "$1=$2"
}

if [ "${1:-}" = --search ]; then
    set -- "--cluster=${3:-survives_its_operator}" --seconds "${2:-60}" 1000000000 fresh
fi
mode=broker default=500 first=0 cluster_test=survive_every_fault
case ${1:-} in
--cluster) mode=cluster default=200 ;;
--cluster=*) mode=cluster default=200 cluster_test=${1#--cluster=} ;;
--parts)
    mode=parts default=30
    export CHRONIK_DAMAGE=1 CHRONIK_POINTS=150 CHRONIK_REPAIRS=100
    ;;
--long | --mutations | --formation | --large | --day) mode=${1#--} ;;
esac
[ $mode = broker ] || shift
export RUST_BACKTRACE=0 CHRONIK_LONG=1 CHRONIK_THREADS="${CHRONIK_THREADS:-$(nproc)}"
if [ "${1:-}" = --seconds ]; then
    count CHRONIK_SECONDS "${2:-}"
    default=1000000 first=1000
    shift 2
fi
firsts=()
if [ $mode = formation ]; then
    count CHRONIK_FORMATION_STATES "${1:-200000}"
    count CHRONIK_FORMATION_RUNS "${2:-2000}"
elif [ $mode = broker ] || [ $mode = cluster ] || [ $mode = parts ]; then
    count CHRONIK_SEEDS "${1:-$default}"
    for first in "${2:-$first}" "${@:3}"; do
        [ "$first" != fresh ] || first=$((1000000 + $(od -An -N4 -tu4 /dev/urandom)))
        [ "$first" = 0 ] || count CHRONIK_SEED "$first"
        firsts+=("$first")
    done
fi

# run_row PACKAGE ARGUMENT…
run_row() {
    local profile=dev variables
    # The other packages are optimised in the dev profile, and would build the unit tests of every crate again.
    [ "$1" != chronik-simulated ] || profile=simulation
    profile=${CHRONIK_PROFILE:-$profile}
    # These change what a seed does.
    variables=$(env | grep -E '^CHRONIK_(ROUND_TRIP_MS|DAMAGE|POINTS|REPAIRS|KINDS|TROUBLES)=' | tr '\n' ' ')
    tests/select.sh "$1" "--profile=$profile" "${@:2}" --nocapture "--test-threads=$CHRONIK_THREADS" 2>&1 |
        sed -uE "s/replay with: (.* cargo test)( -p [^ ]+)?/replay with: $variables\1 --workspace --profile=$profile/" |
        tee "$log" |
        grep --line-buffered -E '^seed|replay with|revealed by|^ +[0-9]+ | states, |histories, |after [0-9]+ events|replays this' |
        cat
    if [ "${PIPESTATUS[0]}" != 0 ]; then
        failed=1
        echo "---- the last lines of: tests/select.sh $*"
        tail -n 40 "$log"
    fi
    cat "$log" >>"$log.all"
}

log=$(mktemp)
trap 'rm -f "$log" "$log.all"' EXIT
mapfile -t rows < <(table | sed -n "s/^$mode  *//p")
failed=$((${#rows[@]} == 0))
echo "building what has changed, which takes minutes the first time" >&2
for first in "${firsts[@]:-}"; do
    if [ -n "$first" ]; then
        export CHRONIK_SEED=$first
        echo "seeds from $first"
    fi
    for row in "${rows[@]}"; do
        read -r -a words <<<"$row"
        run_row "${words[@]}"
    done
done
awk -v failed=$failed '
    / seeds(, [0-9]+ failed)?$/ && /^ +[0-9]/ { seeds += $1 }
    /^ +[0-9]+ simulated seconds$/ { simulated += $1 }
    /^test result: / { tests += $4 + $6; seconds += $NF }
    / states, / { sub(/ states, .*/, ""); sub(/.* /, ""); states += $0 }
    END {
        if (states) printf "%d states%s", states, failed ? ":" : ", no violation"
        else if (seeds) printf "%d seeds, %.2f seeds/s", seeds, seeds / (seconds + 0.001)
        else printf "%d tests", tests
        if (simulated) printf ", %.1f simulated hours", simulated / 3600
        print failed ? " FAILED" : ""
    }' "$log.all"
exit $failed
