#!/usr/bin/env bash
# The simulator, many seeds on all cores.
#   tests/simulate.sh [SEEDS, 500] [FIRST, 0]               one broker
#   tests/simulate.sh --cluster [SEEDS, 200] [FIRST, 0]     clusters of three and five brokers
#   tests/simulate.sh --cluster=TEST [SEEDS] [FIRST]        another test of clusters, such as late:: or coordinators::
#   tests/simulate.sh --parts [SEEDS, 30] [FIRST, 0]        log, segments and replicas by themselves, and damaged disks
#   tests/simulate.sh --mutations                           the deliberate faults that take too long for `cargo test`
#   tests/simulate.sh --large                               66 nodes, and 30 nodes with 100,000 partitions
#   tests/simulate.sh --day                                 three sites for a day, with jitter and loss
#   tests/simulate.sh --founding [STATES, 200000] [RUNS, 2000]   every order of events in the founding of a cluster, so many states in
#                                                           each search, and random histories of 3, 5 and 7 nodes
# `--seconds N` before SEEDS begins no seed after that time; SEEDS may be left out then, and FIRST is 1000.
# Prints what fails with the command that replays it, and seeds per second; for one broker also what the seeds went through.
# Fails if a test fails, if a program aborts, or if a pattern of the table below matches no test.
# CHRONIK_THREADS limits the cores; CHRONIK_PROFILE names another cargo profile than dev. With CHRONIK_ROUND_TRIP_MS,
# all brokers of a cluster are so far apart.
set -eu
cd "$(dirname "$0")/.."

# The tests of each mode, as arguments of tests/select.sh.
table() {
    cat <<END
broker     chronik-simulated  --test simulated  -- ^simulation::acknowledged
cluster    chronik-simulated  --test simulated  -- ^cluster::.*${cluster_test#cluster::}
parts      chronik-wal        --test power_cut  -- .
parts      chronik-wal        --test room       -- .
parts      chronik-shards     --test replicas   -- .
parts      chronik-log        --lib             -- ^tests::power::
parts      chronik-simulated  --test simulated  -- ^disk::
mutations  chronik-simulated  --test simulated  -- ^cluster::.*mutation_ ^simulation::.*mutation_ --ignored
large      chronik-simulated  --test simulated  -- ^cluster::large:: --ignored
day        chronik-simulated  --test simulated  -- ^cluster::sites::.*a_day_ --ignored
founding   chronik-founding   --lib             -- ^tests::search:: ^tests::simulation::
END
}

# count NAME VALUE: exports a number of things to try. With none, or with one that they cannot read, the tests would pass.
count() {
    [[ $2 =~ ^[1-9][0-9]*$ ]] || { echo "error: expected a number above 0, but found '$2'" >&2; exit 2; }
    export "$1=$2"
}

mode=broker default=500 first=0 cluster_test=survive_every_fault
case ${1:-} in
--cluster) mode=cluster default=200 ;;
--cluster=*) mode=cluster default=200 cluster_test=${1#--cluster=} ;;
--parts)
    mode=parts default=30
    export CHRONIK_DAMAGE=1 CHRONIK_POINTS=150 CHRONIK_REPAIRS=100
    ;;
--mutations | --founding | --large | --day) mode=${1#--} ;;
esac
[ $mode = broker ] || shift
export RUST_BACKTRACE=0 CHRONIK_THREADS="${CHRONIK_THREADS:-$(nproc)}"
if [ "${1:-}" = --seconds ]; then
    count CHRONIK_SECONDS "${2:-}"
    default=1000000 first=1000
    shift 2
fi
if [ $mode = founding ]; then
    count CHRONIK_FOUNDING_STATES "${1:-200000}"
    count CHRONIK_FOUNDING_RUNS "${2:-2000}"
elif [ $mode != mutations ] && [ $mode != large ] && [ $mode != day ]; then
    count CHRONIK_SEEDS "${1:-$default}"
    export CHRONIK_SEED="${2:-$first}"
    [ "$CHRONIK_SEED" = 0 ] || count CHRONIK_SEED "$CHRONIK_SEED"
fi

log=$(mktemp)
trap 'rm -f "$log" "$log.all"' EXIT
mapfile -t rows < <(table | sed -n "s/^$mode  *//p")
failed=$((${#rows[@]} == 0))
for row in "${rows[@]}"; do
    read -r -a words <<<"$row"
    tests/select.sh "${words[0]}" ${CHRONIK_PROFILE:+"--profile=$CHRONIK_PROFILE"} "${words[@]:1}" \
        --nocapture "--test-threads=$CHRONIK_THREADS" 2>&1 |
        tee "$log" |
        grep --line-buffered -E '^seed|^replay with|revealed by|^ +[0-9]+ | states, |histories, |after [0-9]+ events|replays this' |
        cat
    if [ "${PIPESTATUS[0]}" != 0 ]; then
        failed=1
        echo "---- the last lines of: tests/select.sh ${words[*]}"
        tail -n 40 "$log"
    fi
    cat "$log" >>"$log.all"
done
awk -v failed=$failed '
    / seeds(, [0-9]+ failed)?$/ && /^ +[0-9]/ { seeds += $1 }
    /^test result: / { tests += $4 + $6; seconds += $NF }
    / states, / { sub(/ states, .*/, ""); sub(/.* /, ""); states += $0 }
    END {
        if (states) printf "%d states%s", states, failed ? ":" : ", no violation"
        else if (seeds) printf "%d seeds, %.2f seeds/s", seeds, seeds / (seconds + 0.001)
        else printf "%d tests", tests
        print failed ? " FAILED" : ""
    }' "$log.all"
exit $failed
