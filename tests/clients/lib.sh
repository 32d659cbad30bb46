# Shared by the client suites: running a command with a time limit, checking what it printed, counting.
#
# A suite names each check with `check NAME`, runs one command with `run …` (its output and status are
# kept, and shown only when something is wrong), and says what it expects with `prints`, `lacks`, `fails`.
# `summary` prints the closing line and sets the exit status. Sourced by bash with `set -u`.

# shellcheck source=tests/clients/install.sh
. "$(dirname "${BASH_SOURCE[0]}")/install.sh"

passed=0
failed=0
current=""
current_ok=1
command_line=""
out=$(mktemp)
trap 'rm -f "$out"' EXIT

# The longest that one command may take. Programs on a Java machine need seconds, and many times that on a slow one.
COMMAND_SECONDS=${COMMAND_SECONDS:-300}

finish_check() {
    [ -n "$current" ] || return 0
    if [ "$current_ok" = 1 ]; then
        passed=$((passed + 1))
        echo "ok    $current"
    else
        failed=$((failed + 1))
        echo "FAIL  $current"
    fi
    current=""
}

check() {
    finish_check
    current=$1
    current_ok=1
}

wrong() {
    [ -n "$current" ] || check "what stands outside of any check"
    if [ "$current_ok" = 1 ]; then
        echo "---- $current"
        echo "     command: $command_line"
        sed 's/^/     | /' "$out" | head -60
    fi
    echo "     $*"
    current_ok=0
}

# run COMMAND…: must exit 0 within the limit; its standard input is this function's.
run() {
    command_line=$*
    status=0
    timeout -k 5 "$COMMAND_SECONDS" "$@" >"$out" 2>&1 || status=$?
    [ "$status" = 0 ] || wrong "exit status $status"
}

# fails COMMAND…: must end by itself with another status than 0. A crash is no refusal, nor is a program that is missing.
fails() {
    command_line=$*
    status=0
    timeout -k 5 "$COMMAND_SECONDS" "$@" >"$out" 2>&1 || status=$?
    case $status in
    0) wrong "succeeded, and should not have" ;;
    124 | 137) wrong "did not end within $COMMAND_SECONDS s" ;;
    125 | 126 | 127) wrong "could not be run (exit status $status)" ;;
    # A panic of Rust, and the signals.
    101 | 129 | 1[3-5][0-9]) wrong "crashed (exit status $status)" ;;
    esac
}

# prints REGEX: the last command's output has a line that matches (grep -E).
prints() {
    grep -Eq -- "$1" "$out" || wrong "expected a line like: $1"
}

# prints_count N REGEX: exactly N lines match.
prints_count() {
    local found
    found=$(grep -Ec -- "$2" "$out")
    [ "$found" = "$1" ] || wrong "expected $1 lines like: $2 (found $found)"
}

lacks() {
    local found=0
    grep -Eq -- "$1" "$out" || found=$?
    case $found in
    0) wrong "did not expect a line like: $1" ;;
    1) ;;
    *) wrong "could not search for: $1" ;;
    esac
}

# Go as go/go.mod asks for it. Go since 1.21 fetches the toolchain it needs by itself; an older one (Debian 12 has
# 1.19), or none, is replaced by that toolchain from the Go module proxy, into the cache folder.
GO_VERSION=1.27.5
need_go() {
    local minor machine module
    minor=$(go version 2>/dev/null | sed -n 's/.*go1\.\([0-9]*\).*/\1/p')
    [ "${minor:-0}" -ge 21 ] && return 0
    case $(uname -m) in
    x86_64) machine=amd64 ;;
    aarch64) machine=arm64 ;;
    *) echo "error: install Go 1.21 or newer (go.dev/dl)" && exit 1 ;;
    esac
    module=golang.org/toolchain@v0.0.1-go$GO_VERSION.linux-$machine
    if [ ! -f "$cache/$module/.complete" ]; then
        need_python3
        need curl curl
        need update-ca-certificates ca-certificates
        echo "fetching Go $GO_VERSION from the Go module proxy into $cache"
        if ! curl -fsSL --retry 5 --retry-all-errors -m 600 -o "$cache/go.zip" "https://proxy.golang.org/${module/@//@v/}.zip" ||
            ! python3 -m zipfile -e "$cache/go.zip" "$cache" || ! chmod -R +x "$cache/$module/bin" "$cache/$module/pkg/tool"; then
            echo "error: Go $GO_VERSION could not be fetched; install Go 1.21 or newer (go.dev/dl)"
            exit 1
        fi
        rm -f "$cache/go.zip"
        touch "$cache/$module/.complete"
    fi
    PATH=$cache/$module/bin:$PATH
}

# Fetches Apache Kafka's tools and client library from Maven Central, once.
KAFKA_VERSION=${KAFKA_VERSION:-4.4.0}
kafka_lib=$cache/kafka-$KAFKA_VERSION
fetch_kafka() { fetch_pom "$here/pom.xml" "$kafka_lib" "-Dkafka.version=$KAFKA_VERSION"; }

# fetch_jars NAME: what NAME/pom.xml lists, into the directory of that name in the cache.
fetch_jars() { fetch_pom "$here/$1/pom.xml" "$cache/$1"; }

fetch_pom() { # fetch_pom POM DIRECTORY [MAVEN_OPTION…]
    need_java
    # Two scripts may need the same jars at the same time.
    { flock 9 && copy_jars "$@"; } 9>"$2.lock"
}

copy_jars() {
    # The mark is a copy of pom.xml, so that a folder from an older list gets the new jars.
    cmp -s "$1" "$2/.complete" && return 0
    need_version Maven 3.10 mvn --version
    echo "fetching the jars of $1 from Maven Central into $2"
    # The jars of other versions must not stay on the class path.
    rm -rf "$2"
    # -U: what could not be found before is looked for again.
    if ! tries mvn -q -B -U -f "$1" dependency:copy-dependencies -DoutputDirectory="$2" \
        -DincludeScope=runtime "${@:3}" >"$out" 2>&1; then
        tail -30 "$out"
        echo "error: Maven could not fetch the jars of $1"
        exit 1
    fi
    cp "$1" "$2/.complete"
}

summary() {
    finish_check
    echo "$1: $passed passed, $failed failed"
    [ "$failed" = 0 ] && [ "$passed" -gt 0 ]
}

# free_ports COUNT: the first of so many free ports in a row, below those that Linux gives to outgoing connections.
free_ports() {
    local first port
    while :; do
        first=$((20000 + RANDOM % 12000))
        for ((port = first; port < first + $1; port++)); do
            if (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then continue 2; fi
        done
        echo "$first"
        return
    done
}

# Installs the packages of the suite's node/package-lock.json once, and sets `modules` to their folder.
need_node_modules() {
    need_node
    modules=$cache/node-$(cksum <"$here/node/package-lock.json" | cut -d' ' -f1)
    if [ ! -f "$modules/.complete" ]; then
        echo "installing the packages of $here/node into $modules"
        mkdir -p "$modules"
        cp "$here/node/package.json" "$here/node/package-lock.json" "$modules/"
        if ! tries npm ci --prefix "$modules" --no-audit --no-fund --ignore-scripts >"$out" 2>&1; then
            cat "$out"
            echo "error: npm could not install the packages of $here/node"
            exit 1
        fi
        touch "$modules/.complete"
    fi
}

# Installs the packages of python/requirements.txt once, and sets `venv`.
need_python_clients() { need_python "python-$(cksum <"$here/python/requirements.txt" | cut -d' ' -f1)" -r "$here/python/requirements.txt"; }

# in_namespaces COMMAND…: with a network, mounts and processes of its own, which end with it. Returns 77 if this machine allows none.
in_namespaces() {
    local spaces=(unshare --net --mount --pid --fork --kill-child --mount-proc)
    need ip iproute2
    "${spaces[@]}" true || { echo "this machine allows no namespaces, so $1 was not run" && return 77; }
    "${spaces[@]}" "$@"
}

# build_relays DIRECTORY: builds the applications of restarts.py, and exports the variables that they need.
build_relays() {
    need_java
    fetch_kafka
    need_go
    need_node_modules
    need_python_clients
    javac -proc:none -cp "$kafka_lib/*" -d "$1" "$here/java/Relay.java"
    tries go -C "$here/go" mod download
    tries go -C "$here/go/sarama" mod download
    go -C "$here/go" build -o "$1/franz-go" ./relay
    go -C "$here/go/sarama" build -o "$1/sarama" ./relay
    export PYTHONPATH=$here/..:$here CLASSPATH="$1:$kafka_lib/*" NODE_PATH=$modules/node_modules KAFKAJS_NO_PARTITIONER_WARNING=1
}

# compacted_topic NAME: in a topic of `broker`, offset 0 is kept, offset 1 is removed, and offset 2 is longer than the 1 MiB that
# clients fetch. Needs a short log.cleaner.backoff.ms.
compacted_topic() {
    need kcat kcat
    run "$CHRONIK_SERVER" topic create "$1" -b "$broker" --config cleanup.policy=compact --config segment.ms=1000 \
        --config min.cleanable.dirty.ratio=0.01 --config max.message.bytes=3000000
    local put=(kcat -b "$broker" -P -t "$1" -K= -X message.max.bytes=3000000)
    run "${put[@]}" <<<k=kept
    run "${put[@]}" <<<a=old
    run "${put[@]}" < <(printf a= && head -c 1100000 /dev/zero | tr '\0' x && echo)
    sleep 1.5
    run "${put[@]}" <<<z=last
    for _ in $(seq 300); do
        [ "$(kcat -b "$broker" -C -t "$1" -e -q -f '%o ')" = "0 2 3 " ] && return
        sleep 0.2
    done
    wrong "the topic $1 was not compacted"
}
