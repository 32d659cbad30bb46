# shellcheck shell=bash
# Runs the steps that .ci/run declares. Sourced by bash with `set -euo pipefail`, in the root of the tree.
#
# A step passes only if its command exits with 0 before its limit. Exit code 77 means that this machine cannot do all of the
# step, which is a failure unless CHRONIK_CI_ALLOW_SKIP names the step. A failure ends the run, except in a full run.
#
# There are three lanes, and each runs one step at a time. A step begins when the steps above it have ended, both in its own lane
# and in the main lane. The output of the main lane appears at once, and that of the others between two of its steps.

# `full` runs these parts. The part `soak` runs only if it is named.
full_parts=(simulation clients faults release)
all_parts=(gate "${full_parts[@]}" soak)

names=()
declare -A lanes=() limits=() parts=() commands=() predecessors=() last_of_lane=()
# A step has a session while it runs. Its limit applies to the seconds in `charged`.
declare -A sessions=() ended=() results=() begins=() durations=() charged=()
# The steps whose output is still in a file, and the step that has ended the run.
unprinted=() culprit=""
keeps_going="" failures=0

# step|side|idle NAME PART LIMIT_SECONDS COMMAND…
step() { declare_step main "$@"; }
side() { declare_step side "$@"; }
# Such a step gets only the processor time that the others leave. So its limit counts only the time in which it runs alone.
idle() { declare_step idle "$@"; }

is_part() { [[ $1 != *" "* && " ${all_parts[*]} " = *" $1 "* ]]; }

declare_step() {
    local lane=$1
    shift
    if [ $# -lt 4 ] || [ -n "${parts[$1]:-}" ] || ! is_part "$2" || [[ ! $3 =~ ^[1-9][0-9]*$ ]]; then
        echo "error: expected 'step NEW_NAME PART SECONDS COMMAND', but found 'step $*'" >&2
        exit 2
    fi
    names+=("$1")
    lanes[$1]=$lane
    parts[$1]=$2
    limits[$1]=$3
    commands[$1]=$(printf ' %q' "${@:4}")
    predecessors[$1]="${last_of_lane[main]:-} ${last_of_lane[$lane]:-}"
    last_of_lane[$lane]=$1
}

# await STEP: the steps below begin only when the lane of this step has got past it.
await() {
    if [ $# != 1 ] || [ -z "${parts[$1]:-}" ]; then
        echo "error: expected 'await EARLIER_STEP', but found 'await $*'" >&2
        exit 2
    fi
    last_of_lane[main]+=" $1"
}

# run_steps RUN_LIMIT_SECONDS [--list | full [PART…] | STEP…]
run_steps() {
    local run_limit=$1 name
    shift
    if [ "${1:-}" = --list ]; then
        for name in "${names[@]}"; do
            printf '%-20s %s %-10s %5d%s\n' "$name" "${lanes[$name]}" "${parts[$name]}" "${limits[$name]}" "${commands[$name]}"
        done
        return
    fi
    choose "$@"
    step_files=$(mktemp -d)
    trap end_run EXIT
    trap 'exit 130' INT TERM HUP
    start_ready_steps
    while [ ${#sessions[@]} -gt 0 ]; do
        sleep 0.2
        for name in "${!sessions[@]}"; do watch_step "$name" "$run_limit"; done
        start_ready_steps
    done
    [ "$failures" = 0 ]
}

# choose [full [PART…] | STEP…]: gives each step that is to run an entry in `results`.
choose() {
    local word
    [ $# -gt 0 ] || set -- gate
    [ "$*" != full ] || set -- full "${full_parts[@]}"
    if [ "$1" = full ]; then
        keeps_going=1
        for word in "${@:2}"; do choose_part "$word"; done
    else
        for word in "$@"; do
            case $word in
            gate | quick) choose_part gate ;;
            *) choose_step "$word" ;;
            esac
        done
    fi
    results[programs]="not run"
}

choose_part() {
    local name
    if ! is_part "$1"; then
        echo "error: there is no part '$1'; the parts are: ${all_parts[*]}" >&2
        exit 2
    fi
    for name in "${names[@]}"; do
        [ "${parts[$name]}" != "$1" ] || choose_step "$name"
    done
}

choose_step() {
    if [ -z "$1" ] || [ -z "${parts[$1]:-}" ]; then
        echo "error: there is no step '$1'; the steps are: ${names[*]}" >&2
        exit 2
    fi
    results[$1]="not run"
    # The step must not judge a binary of older sources.
    [[ ${commands[$1]} != *target/debug/* ]] || results[build]="not run"
    [[ ${commands[$1]} != *target/release/* ]] || results[release-build]="not run"
}

# A step that is not chosen ends when it could begin, so the chosen ones keep the order of a whole run.
start_ready_steps() {
    local name other
    for name in "${names[@]}"; do
        [ -z "${ended[$name]:-}${sessions[$name]:-}" ] || continue
        for other in ${predecessors[$name]}; do
            [ -n "${ended[$other]:-}" ] || continue 2
        done
        if [ -n "${results[$name]:-}" ]; then start_step "$name"; else ended[$name]=1; fi
    done
}

# start_step NAME
start_step() {
    local name=$1 launch
    results[$name]=interrupted
    begins[$name]=$SECONDS
    # A session also holds the processes that `timeout` puts into process groups of their own. Bash lets a command in the
    # background ignore SIGINT and SIGQUIT, which a user's terminal does not.
    launch=(setsid env "--default-signal=INT,QUIT" bash -c "$(declare -f lead_session); lead_session \"\$@\"${commands[$name]}"
        "$name" "${lanes[$name]}" "$step_files/$name.ticks")
    if [ "${lanes[$name]}" = main ]; then
        print_outputs
        print_heading "$name"
        "${launch[@]}" &
    else
        "${launch[@]}" >"$step_files/$name.log" 2>&1 &
    fi
    sessions[$name]=$!
}

# lead_session LANE FILE COMMAND…: runs the command, and writes its processor time to the file, in hundredths of a second.
# Processes that nobody has waited for are not counted.
lead_session() {
    local status=0 fields
    if [ "$1" = idle ]; then
        chrt --idle --pid 0 $$ || renice -n 19 -p $$
        # With autogroups, Linux shares the processors among sessions first, whatever the priorities of their processes are.
        [ ! -e /proc/$$/autogroup ] || echo 19 >/proc/$$/autogroup
    fi
    "${@:3}" || status=$?
    read -r -a fields </proc/$$/stat
    echo $((fields[15] + fields[16])) >"$2"
    return $status
}

# watch_step NAME RUN_LIMIT_SECONDS: records the result of a step that has ended or has reached a limit.
watch_step() {
    local name=$1 status=0 before=${durations[$1]:-0}
    durations[$name]=$((SECONDS - ${begins[$name]}))
    if [ "${lanes[$name]}" != idle ] || [ ${#sessions[@]} = 1 ]; then
        charged[$name]=$((${charged[$name]:-0} + ${durations[$name]} - before))
    fi
    if kill -0 "${sessions[$name]}" 2>/dev/null; then
        if [ "$SECONDS" -gt "$2" ]; then
            keeps_going=""
            fail_step "$name" "stopped at the limit of the whole run, $2 s"
        fi
        [ "${charged[$name]:-0}" -gt "${limits[$name]}" ] || return 0
        fail_step "$name" "stopped at its limit of ${limits[$name]} s"
    else
        wait "${sessions[$name]}" || status=$?
        case $status,${CHRONIK_CI_ALLOW_SKIP:-}, in
        0,*) results[$name]=passed ;;
        77*,"$name",*) results[$name]="SKIPPED in whole or in part, as CHRONIK_CI_ALLOW_SKIP allows" ;;
        77,*) fail_step "$name" "this machine lacks what the output names; to accept that, add $name to CHRONIK_CI_ALLOW_SKIP" ;;
        *) fail_step "$name" "exit code $status" ;;
        esac
    fi
    end_sessions "${sessions[$name]}"
    unset "sessions[$name]"
    ended[$name]=1
    [ "${lanes[$name]}" = main ] || unprinted+=("$name")
}

# fail_step NAME REASON
fail_step() {
    results[$1]="FAILED: $2"
    failures=$((failures + 1))
    # After a failed build, further steps would judge an older binary.
    if [ -z "$keeps_going" ] || [[ $1 =~ ^(programs|build|release-build)$ ]]; then
        culprit=$1
        exit 1
    fi
}

# end_sessions SESSION…: ends what still runs of these steps. Their scripts get up to 30 seconds to unmount and remove what they made.
end_sessions() {
    local IFS=, deadline=$((SECONDS + 30))
    if [ $# -gt 0 ] && pkill -TERM -s "$*"; then
        while pgrep --runstates R,S,D -s "$*" >/dev/null && [ "$SECONDS" -lt "$deadline" ]; do sleep 0.1; done
        pkill -KILL -s "$*" || true
    fi
}

# After a failure, the last output before the summary is that of the step that has failed.
end_run() {
    end_sessions "${sessions[@]}"
    if [ -z "$culprit" ]; then
        print_outputs
    elif [ "${lanes[$culprit]}" != main ]; then
        unprinted+=("$culprit")
        print_outputs
    fi
    summarise
    rm -rf "$step_files"
}

print_heading() { printf '\n=== %s (at %d s):%s\n' "$1" "${begins[$1]}" "${commands[$1]}"; }

print_outputs() {
    local name
    for name in "${unprinted[@]}"; do
        print_heading "$name"
        cat "$step_files/$name.log"
    done
    unprinted=()
}

summarise() {
    local name ticks all_ticks=0
    printf '\n=== summary\n%-20s %s %7s %7s %7s\n' step lane start time CPU
    for name in "${names[@]}"; do
        [ -n "${results[$name]:-}" ] || continue
        ticks=$(cat "$step_files/$name.ticks" 2>/dev/null || true)
        all_ticks=$((all_ticks + ticks))
        printf '%-20s %s %5d s %5d s %5d s  %s\n' "$name" "${lanes[$name]}" "${begins[$name]:-0}" "${durations[$name]:-0}" \
            $((ticks / 100)) "${results[$name]}"
    done
    printf '%-33s %5d s %5d s\n' total "$SECONDS" $((all_ticks / 100))
}
