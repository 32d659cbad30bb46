# shellcheck shell=bash disable=SC2154
# Starts brokers and other servers for the shell scripts, and waits for them. Python scripts use launcher.py.
# The script sets `binary` and `folder`. Each process has a name, and the files NAME.log and NAME.pid in that directory.

start() { # start NAME COMMAND…
    : >"$folder/$1.log"
    "${@:2}" >>"$folder/$1.log" 2>&1 &
    echo $! >"$folder/$1.pid"
}

# start_broker NAME FLAG…: its data directory has the same name.
start_broker() { start "$1" "$binary" standalone --data-dir "$folder/$1" --disk-reserve-bytes 0 "${@:2}"; }

# signal SIGNAL NAME: with the signal 0, tests whether the process runs.
signal() { kill "-$1" "$(<"$folder/$2.pid")" 2>/dev/null; }

# await_log NAME REGEX: waits for such a line. Fails if the process exits first.
await_log() {
    local deadline=$((SECONDS + ${COMMAND_SECONDS:-240}))
    until grep -Eq -- "$2" "$folder/$1.log"; do
        if [ $SECONDS -ge $deadline ] || ! signal 0 "$1"; then
            echo "error: $1 did not log '$2'; its log ends with:" && tail -n 20 "$folder/$1.log" && return 1
        fi
        sleep 0.1
    done
}

await_ready() { await_log "$1" 'Chronik server ready'; }

# stop SIGNAL [GLOB]: signals the processes with such names, or all, and waits for them. Fails unless all exit with 0.
stop() {
    local file files=() result=0
    for file in "$folder"/${2:-*}.pid; do [ ! -f "$file" ] || files+=("$file"); done
    for file in "${files[@]}"; do kill "-$1" "$(<"$file")" || true; done
    for file in "${files[@]}"; do
        timeout 240 tail --pid="$(<"$file")" -s 0.05 -f /dev/null || { echo "error: the process in $file did not exit" && exit 1; }
        wait "$(<"$file")" || result=$?
        rm "$file"
    done
    return $result
} 2>/dev/null # Otherwise bash reports each kill.
