# shellcheck shell=bash
# Runs the steps that .ci/run declares. Sourced by bash with `set -euo pipefail`, in the root of the tree.
#
# A step passes only if its command exits with 0 before its limit. Exit code 77 means that this machine cannot do all of the
# step; the run goes on, and its summary says so. Everything else ends the run.

names=() chosen=()
declare -A limits=() kinds=() commands=() results=() durations=()
# The session of the running step.
session=""

# step NAME quick|full LIMIT_SECONDS COMMAND…
step() {
    if [ $# -lt 4 ] || [ -n "${kinds[$1]:-}" ] || [[ ! "$2 $3" =~ ^(quick|full)\ [1-9][0-9]*$ ]]; then
        echo "error: expected 'step NEW_NAME quick|full SECONDS COMMAND', but found 'step $*'" >&2
        exit 2
    fi
    names+=("$1")
    kinds[$1]=$2
    limits[$1]=$3
    commands[$1]=$(printf ' %q' "${@:4}")
}

# run_steps RUN_LIMIT_SECONDS [--list | quick | STEP…]
run_steps() {
    local run_limit=$1 name
    shift
    if [ "${1:-}" = --list ]; then
        for name in "${names[@]}"; do
            printf '%-20s %-5s %5d%s\n' "$name" "${kinds[$name]}" "${limits[$name]}" "${commands[$name]}"
        done
        return
    fi
    choose "$@"
    trap 'end_session; summarise' EXIT
    trap 'exit 130' INT TERM HUP
    for name in "${chosen[@]}"; do run_step "$name" "$run_limit"; done
}

# choose [quick | STEP…]: fills `chosen`, in the order of the declarations.
choose() {
    local word name
    local -A wanted=([programs]=1)
    for word in "$@"; do
        if [ -z "$word" ] || { [ "$word" != quick ] && [ -z "${kinds[$word]:-}" ]; }; then
            echo "error: there is no step '$word'; the steps are: ${names[*]}" >&2
            exit 2
        fi
        wanted[$word]=1
        # The step must not judge a binary of older sources.
        [[ ${commands[$word]:-} != *target/debug/* ]] || wanted[build]=1
    done
    for name in "${names[@]}"; do
        if [ $# = 0 ] || [ -n "${wanted[$name]:-}${wanted[${kinds[$name]}]:-}" ]; then chosen+=("$name"); fi
    done
}

# run_step NAME RUN_LIMIT_SECONDS: ends the run unless the step passes or is skipped.
run_step() {
    local name=$1 begin=$SECONDS status=0
    local deadline=$((begin + limits[$name])) limit="its limit of ${limits[$name]} s"
    [ "$deadline" -le "$2" ] || deadline=$2 limit="the limit of the whole run, $2 s"
    printf '\n=== %s (at %d s):%s\n' "$name" "$begin" "${commands[$name]}"
    results[$name]="FAILED: interrupted"
    # A session also holds the processes that `timeout` puts into process groups of their own. Bash lets a command in the
    # background ignore SIGINT and SIGQUIT, which a user's terminal does not.
    setsid env --default-signal=INT,QUIT bash -c "exec${commands[$name]}" &
    session=$!
    while kill -0 "$session" 2>/dev/null && [ "$SECONDS" -le "$deadline" ]; do
        sleep 0.1
        durations[$name]=$((SECONDS - begin))
    done
    if kill -0 "$session" 2>/dev/null; then
        results[$name]="FAILED: stopped at $limit"
        exit 1
    fi
    wait "$session" || status=$?
    end_session
    case $status in
    0) results[$name]=passed ;;
    77) results[$name]="SKIPPED in whole or in part: this machine lacks something, which the step's output names" ;;
    *)
        results[$name]="FAILED: exit code $status"
        exit 1
        ;;
    esac
}

# Ends what still runs of the step. Its scripts get up to 30 seconds to unmount and remove what they made.
end_session() {
    local deadline=$((SECONDS + 30))
    if [ -n "$session" ] && pkill -TERM -s "$session"; then
        while pgrep --runstates R,S,D -s "$session" >/dev/null && [ "$SECONDS" -lt "$deadline" ]; do sleep 0.1; done
        pkill -KILL -s "$session" || true
    fi
    session=""
}

summarise() {
    local name
    printf '\n=== summary\n'
    for name in "${chosen[@]}"; do
        printf '%-20s %5d s  %s\n' "$name" "${durations[$name]:-0}" "${results[$name]:-not run}"
    done
    printf '%-20s %5d s\n' total "$SECONDS"
}
