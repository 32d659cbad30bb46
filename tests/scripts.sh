#!/usr/bin/env bash
# The checks themselves can fail: each script gets something that is broken on purpose, in a copy of the tree with fake programs.
#
#   tests/scripts.sh [PART…]        parts: environment readme parts steps lanes install select simulate unit words fuzz seccomp lint (default: all of these),
#                                   and other_linters, which installs the tools for Go, Java and JavaScript
set -u
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=clients/lib.sh
. "$root/tests/clients/lib.sh"
[ $# -gt 0 ] || set -- environment readme parts steps lanes install select simulate unit words fuzz seccomp lint
need_python3
need pgrep procps
need systemd-analyze systemd

work=$(mktemp -d)
trap 'rm -rf "$work" "$out"' EXIT

main() {
    local part
    for part in "$@"; do
        declare -F "part_$part" >/dev/null || { echo "error: there is no part '$part'" && exit 2; }
        mkdir -p "$work/$part/bin"
        cd "$work/$part" || exit 1
        PATH=$PWD/bin:$PATH "part_$part"
    done
    summary scripts
}

# copy FILE…: from the real tree.
copy() { tar -C "$root" -c "$@" | tar -x; }

# program FILE: makes a bash script of the standard input.
program() {
    mkdir -p "$(dirname "$1")"
    { echo '#!/usr/bin/env bash' && cat; } >"$1"
    chmod +x "$1"
}

part_environment() {
    local caller=(env -u TESTS_OWN_ENVIRONMENT KAFKA_LIB=a CHRONIK_NODE_ID=7 CHRONIK_TEST_CACHE="$cache")
    check "a shell script passes on only the variables of the tests, and its own"
    run "${caller[@]}" bash -c ". '$root/tests/clients/install.sh'; CHRONIK_RACK=own bash -c '. \"\$0\"; env' '$root/tests/environment.sh'"
    lacks 'KAFKA_LIB'
    lacks 'CHRONIK_NODE_ID'
    prints 'CHRONIK_TEST_CACHE'
    prints 'CHRONIK_RACK=own'
    check "so does a Python script"
    run "${caller[@]}" PYTHONPATH="$root/tests" python3 -B -c 'import launcher, os; os.system("env")'
    lacks 'KAFKA_LIB'
    lacks 'CHRONIK_NODE_ID'
    prints 'CHRONIK_TEST_CACHE'
}

part_readme() {
    local command
    check "the step 'tests' of .ci/run is the README's test command"
    command=$(sed -n '/^cargo test/{s/ *#.*//;p;q}' "$root/README.md")
    run "$root/.ci/run" --list
    [ "$(sed -n 's/^tests  *main gate  *[0-9]* //p' "$out")" = "${command:-none}" ] || wrong "the README says: ${command:-nothing}"
}

part_parts() {
    local part steps step
    check "each step of .ci/run is in its part"
    run "$root/.ci/run" --list
    while read -r part steps; do
        for step in $steps; do prints "^$step +[a-z]+ $part "; done
    done <<'END'
gate programs formatting linters scripts systemd-unit console-build dependencies clippy tests build other-crates readme kills
gate epoll-rt old-kernel-rt clients-short cluster-short
simulation sim-formation sim-mutations sim-broker sim-cluster sim-distant sim-operator sim-transactions sim-backup sim-parts
simulation sim-long fuzzers-build fuzzers
clients clients older-clients exactly-once differential differential-faults restarts security stores issuer console links schemas
faults cluster disks limits backup discovery sites epoll-kills epoll-cluster old-kernel-kills old-kernel-cluster broker-long
release last-release upgrade upgrade-0-6 full-stop deploy monitoring outages benches measure measure-kafka measure-compare advisories
release release-build release-readme release-kills without-registry oldest-rust rustdoc soak-nodes production
soak sim-large sim-day
END
    check "no simulation stops by the clock"
    lacks 'simulate.sh.* --(seconds|search)'
}

part_steps() {
    copy .ci/steps.sh
    program ci <<'END'
set -euo pipefail
. .ci/steps.sh
step programs gate   60 true
step build    gate   60 test ! -e broken
step skips    gate   60 sh -c 'exit 77'
step uses     faults  60 echo target/debug/program
step hangs    faults   1 sh -c 'trap "exit 0" TERM; timeout 200 sleep 200 & echo $! >child; wait'
step breaks   faults  60 sh -c 'exit 124'
step last     release 60 true
step waits    soak   200 sleep 200
run_steps "${LIMIT:-600}" "$@"
END
    check "a step that is stopped fails the run, even if it then exits with 0, and its processes end"
    fails ./ci hangs breaks
    prints '^hangs .* FAILED: stopped at its limit'
    prints '^breaks .* not run$'
    fails pgrep --runstates R,S,D --pidfile child
    check "a step that fails, and the limit of the whole run, fail the run"
    fails ./ci breaks
    prints '^breaks .* FAILED: exit code 124$'
    fails env LIMIT=1 ./ci waits
    prints 'FAILED: stopped at the limit of the whole run'
    check "a skipped step fails unless the caller names it"
    fails ./ci
    prints '^skips .* FAILED: .* add skips to CHRONIK_CI_ALLOW_SKIP'
    fails env CHRONIK_CI_ALLOW_SKIP=skips-too ./ci
    fails env CHRONIK_CI_ALLOW_SKIP=breaks ./ci breaks
    run env CHRONIK_CI_ALLOW_SKIP=other,skips ./ci quick
    prints '^skips .* SKIPPED'
    lacks '^uses'
    check "a full run continues after a failure and then fails, but ends at a failed build"
    fails ./ci full
    prints_count 2 '^(hangs|breaks) .* FAILED'
    prints_count 3 '^(build|uses|last) .* passed$'
    lacks '^(skips|waits) '
    fails pgrep --runstates R,S,D --pidfile child
    touch broken
    fails ./ci full
    prints '^uses .* not run$'
    rm broken
    check "steps are chosen by part and by name"
    run ./ci full release
    prints_count 2 ' passed$'
    fails ./ci full absent
    prints "there is no part 'absent'"
    run ./ci uses
    prints_count 3 '^(programs|build|uses) .* passed$'
    lacks '^skips'
    fails ./ci quick absent
    prints "there is no step 'absent'"
}

part_lanes() {
    copy .ci/steps.sh
    # meet OWN OTHER…: makes a file, and waits for the others.
    program bin/meet <<'END'
touch "$1"
for file in "$@"; do until [ -e "$file" ]; do sleep 0.1; done; done
echo "$1 has met the others"
END
    program ci <<'END'
set -euo pipefail
. .ci/steps.sh
step first   faults  60 sh -c 'sleep 0.5; touch first'
side a       faults  60 sh -c 'test -e first && meet a b c && sleep 0.5 && touch late'
side unused  faults  60 false
idle b       faults  60 sh -c 'meet b a c; chrt --pid $$; cat /proc/$$/autogroup || echo nice 19'
step c       faults  60 meet c a b
await unused
step follows faults  60 test -e late
step burns   faults  60 python3 -c 'while __import__("time").process_time() < 1.1: pass'
side breaks  faults  60 sh -c 'meet breaks child; exit 3'
idle hangs   faults   1 sh -c 'echo $$ >pid; mv pid child; exec sleep 200'
step sleeps  faults  60 sleep 3
step refuses faults  60 sh -c 'meet refuses child; exit 4'
step waits   faults 200 sleep 200
run_steps 600 "$@"
END
    check "three lanes run at once, after the main steps above them, and await holds even for a step that is not chosen"
    run ./ci first a b c follows
    prints_count 5 ' passed$'
    prints_count 3 '^[abc] has met the others$'
    check "an idle step has the lowest priority, and its limit counts only while it runs alone"
    prints SCHED_IDLE
    prints 'nice 19$'
    fails ./ci hangs sleeps
    prints '^sleeps .* passed$'
    prints '^hangs .* FAILED: stopped at its limit'
    check "a failure in one lane fails the run, is shown, and ends the other lanes"
    rm -f child
    fails ./ci breaks hangs waits
    prints '^breaks has met the others$'
    prints '^breaks .* FAILED: exit code 3$'
    prints_count 2 '^(hangs|waits) .* interrupted$'
    rm child
    fails ./ci hangs refuses
    prints '^refuses .* FAILED: exit code 4$'
    fails pgrep --runstates R,S,D --pidfile child
    check "the summary has the processor time, and await refuses an unknown step"
    run ./ci burns
    prints '^burns .* [1-9][0-9]* s  passed$'
    fails bash -c '. .ci/steps.sh; await absent'
    prints 'await EARLIER_STEP'
}

part_install() {
    copy tests/clients/install.sh tests/environment.sh
    program bin/apt-get <<<'mkdir busy && sleep 0.3 && rmdir busy'
    program bin/python3 <<<'echo Python 3.15.0'
    program cache/tools/bin/pip <<<'sleep 0.3'
    program twice <<'END'
export CHRONIK_TEST_CACHE=$PWD/cache
. tests/clients/install.sh
"$@" &
"$@" && wait $!
END
    check "two scripts take turns at apt-get, and make a Python environment only once"
    run ./twice apt_get update
    run ./twice need_python tools package
    prints_count 1 '^installing package'

    check "a language that is missing or too old is named"
    run ./twice need_version Go 1.9 echo go1.27.5
    fails ./twice need_version Go 1.27 echo go1.9.5
    prints '^error: install Go 1.27 or newer; .* reports 1.9.5$'
    fails ./twice need_version Go 1.27 absent
    prints 'reports no version$'
}

# A cargo with the same real test program in each package. In the package that ABORTS names its tests abort, and in the one that
# FAILS names they fail.
fake_cargo() {
    copy tests/select.sh
    [ -x "$work/program" ] || rustc --test -o "$work/program" - <<'END' || exit 1
fn body() {
    let is_named = |variable| std::env::var(variable) == std::env::var("CARGO_PKG_NAME");
    if is_named("ABORTS") { std::process::abort() }
    if is_named("FAILS") { eprintln!("replay with: CHRONIK_SEED=7 cargo test --test simulated -- --exact cluster::survives_its_operator") }
    assert!(!is_named("FAILS"), "on purpose");
}
macro_rules! case { ($name:ident $(, $mark:meta)?) => { #[test] $(#[$mark])? fn $name() { crate::body() } } }
mod simulation { case!(acknowledged); case!(elsewhere); case!(mutation_a, ignore); }
mod cluster { case!(survive_every_fault); case!(survives_its_operator); case!(mutation_b, ignore); mod large { case!(voters); } }
mod disk { case!(damage); }
mod power_cut { case!(crashes); } mod space { case!(budget); } mod replicas { case!(away); }
mod tests { mod power { case!(cuts); } mod cache_model { case!(the_cache); } mod search { case!(orders); } mod simulation { case!(histories); } }
END
    ln -s "$work/program" program
    program bin/cargo <<'END'
while [ "$1" != -- ]; do shift; done
for package in chronik-{wal,shards,log,simulated,formation}; do
    CARGO_PKG_NAME=$package tests/select.sh --runner ./program "${@:2}" --quiet || exit 1
done
END
}

part_select() {
    fake_cargo
    check "tests/select.sh runs the chosen tests of one package"
    run env FAILS=chronik-log tests/select.sh chronik-wal --lib -- ^simulation:: ^disk:: --skip=elsewhere
    prints_count 2 '^test .* ok$'
    run tests/select.sh chronik-wal --lib -- mutation --ignored
    prints_count 2 '^test .*mutation.* ok$'
    check "tests/select.sh fails if one pattern matches nothing or only ignored tests, or if the package is unknown"
    fails tests/select.sh chronik-wal --lib -- ^disk:: ^renamed::
    prints "'\^renamed::' matches no test"
    fails tests/select.sh chronik-wal --lib -- mutation
    prints 'matches no test'
    fails tests/select.sh chronik-wal --lib -- ^disk:: --ignored
    prints 'matches no test'
    fails tests/select.sh renamed --lib
    prints 'matches no test'
}

part_simulate() {
    local mode
    fake_cargo
    copy tests/simulate.sh
    check "tests/simulate.sh passes in every mode if the tests do"
    for mode in 5 --cluster --parts --mutations --formation --long --search; do run tests/simulate.sh $mode; done
    check "tests/simulate.sh fails if one of several programs aborts or fails"
    fails env ABORTS=chronik-shards tests/simulate.sh --parts
    prints ' FAILED$'
    fails env FAILS=chronik-wal tests/simulate.sh --parts
    prints 'on purpose'
    fails env ABORTS=chronik-formation tests/simulate.sh --formation
    check "a search begins at another seed each time, and prints a command that repeats a failure"
    [ "$(tests/simulate.sh --search 1 | grep ^seeds)" != "$(tests/simulate.sh --search 1 | grep ^seeds)" ] || wrong "the same seeds"
    fails env FAILS=chronik-simulated CHRONIK_ROUND_TRIP_MS=80 tests/simulate.sh --search 1
    prints '^replay with: CHRONIK_ROUND_TRIP_MS=80 CHRONIK_SEED=7 cargo test --workspace --profile=simulation --test simulated -- '
    check "tests/simulate.sh fails without a test or without a seed"
    fails tests/simulate.sh --cluster=elsewhere
    prints 'matches no test'
    fails tests/simulate.sh 0
    fails tests/simulate.sh --seconds 0
    fails tests/simulate.sh --clutser
    prints 'expected a number'
}

part_unit() {
    copy tests/systemd-unit.sh deploy/chronik.service
    check "tests/systemd-unit.sh fails without systemd-analyze, if that fails silently, and on an unknown key"
    run tests/systemd-unit.sh
    mkdir few
    ln -s "$(command -v bash)" "$(command -v dirname)" few
    fails env PATH="$PWD/few" tests/systemd-unit.sh
    prints 'systemd-analyze is missing'
    program silent/systemd-analyze <<<'exit 1'
    fails env PATH="$PWD/silent:$PATH" tests/systemd-unit.sh
    echo 'Mistyped=1' >>deploy/chronik.service
    fails tests/systemd-unit.sh
    prints Mistyped
}

part_words() {
    local suite
    copy tests/clients/{lib,install}.sh tests/environment.sh
    check "a suite of tests/clients/lib.sh passes with a refusal"
    run bash -c '. tests/clients/lib.sh; check a; fails false; lacks b; summary suite'
    check "it fails with a crash, a missing program, a wrong pattern, a failure outside of a check, or no check"
    for suite in 'check a; fails sh -c "kill -ABRT \$\$"' 'check a; fails ./absent' 'check a; lacks "("' 'run false; check a' :; do
        fails bash -c "ulimit -c 0; . tests/clients/lib.sh; $suite; summary suite"
        prints '^suite: '
    done
}

part_fuzz() {
    local fuzzer
    fuzzer=fuzz/target/$(rustc -vV | sed -n 's/^host: //p')/release/only
    copy fuzz/run.sh tests/clients/install.sh tests/environment.sh
    mkdir tests/decoders
    echo '    ("only", only),' >tests/decoders/entries.rs
    program bin/cargo <<<'echo only'
    check "fuzz/run.sh fails if no time is left for the fuzzers, or if one tries no input"
    program "$fuzzer" <<<'echo stat::number_of_executed_units: 7'
    run fuzz/run.sh --short
    prints '^ok +only: 7 inputs in at most 5 s'
    fails fuzz/run.sh --in 0
    prints 'no fuzzer ran'
    program "$fuzzer" <<<'exit 0'
    fails fuzz/run.sh --short
    prints 'tried no input'
    check "fuzz/run.sh --build-short runs no fuzzer, and fails if the build does"
    run fuzz/run.sh --build-short
    program bin/cargo <<<'echo only; [[ $* != *build* ]]'
    fails fuzz/run.sh --build-short
}

part_seccomp() {
    local probe='import ctypes
libc = ctypes.CDLL(None, use_errno=True)
for number in range(424, 429):
    if libc.syscall(number, -1, 0, 0, 0, 0, 0) == -1 and ctypes.get_errno() == 1:
        print("refused", number)'
    check "tests/without-io-uring refuses the three calls of io_uring in a child, and passes the exit code on"
    run "$root/tests/without-io-uring" timeout 60 python3 -c "$probe"
    prints_count 3 '^refused 42[567]$'
    lacks '^refused 424$'
    fails "$root/tests/without-io-uring" false
}

# A tree with nothing to check.
lint_tree() {
    copy .ci/lint tests/clients/{lib,install}.sh tests/environment.sh
    printf '%s\n' .ci/lint tests/clients/{lib,install}.sh >.ci/lint-exempt.txt
}

# lints FILE COMPLAINT GOOD BAD: the file passes with the first text, and gets the complaint with the second.
lints() {
    check ".ci/lint finds '$2' in $1"
    mkdir -p "$(dirname "$1")"
    printf '%b\n' "$3" >"$1"
    [[ $3 != '#!'* ]] || chmod +x "$1"
    run .ci/lint
    printf '%b\n' "$4" >"$1"
    fails .ci/lint
    prints "$2"
    rm "$1"
}

part_lint() {
    lint_tree
    lints tests/new SC2164 '#!/bin/sh\ncd a || exit' '#!/bin/sh\ncd a'
    lints tests/new.py F401 'def untyped(a):\n    return a' 'import os'
    lints deploy/new no-untyped-def '#!/usr/bin/env python3\ndef f() -> None: ...' '#!/usr/bin/env python3\ndef f(): ...'
    check ".ci/lint leaves an exempt file alone, and notices that it has moved"
    echo 'cd a' >old.sh
    echo old.sh >>.ci/lint-exempt.txt
    run .ci/lint
    mv old.sh moved.sh
    fails .ci/lint
    prints 'old.sh is gone'
}

part_other_linters() {
    local go='package main\n\nimport "fmt"\n\nfunc main() {'
    lint_tree
    lints a/main.go '^\+func main' "$go fmt.Println(1) }" "$go   fmt.Println(1) }"
    printf 'module a\n\ngo 1.21\n' >a/go.mod
    lints a/main.go 'wrong type' "$go fmt.Printf(\"%d\", 1) }" "$go fmt.Printf(\"%s\", 1) }"
    lints tests/a/A.java rawtypes 'package a; class A { java.util.List<A> a; }' 'package a; class A { java.util.List a; }'
    lints tests/a.js no-undef 'const fs = require("fs"); console.log((a) => a, fs);' 'console.log(absent);'
    lints tests/a.ts no-explicit-any 'export const a: number = 1;' 'export const a: any = 1;'
    lints src/a.ts TS2322 'export const a: number = 1;' 'export const a: string = 1;'
    lints src/tool TS7006 '#!/usr/bin/env node\nconsole.log(process.argv);' '#!/usr/bin/env node\nconsole.log((a) => a);'
    lints tests/tool no-undef '#!/usr/bin/env node\nconsole.log(1);' '#!/usr/bin/env node\nconsole.log(absent);'
}

main "$@"
