# What the checks install and fetch, with further attempts, because mirrors and registries fail at times. Sourced by bash.

# shellcheck source=tests/environment.sh
. "$(dirname "${BASH_SOURCE[0]}")/../environment.sh"

# tries COMMAND…: up to four times
tries() {
    local pause
    for pause in 5 20 60; do
        "$@" && return 0
        sleep "$pause"
    done
    "$@"
}

# As root; waits while another program installs something. By itself, apt-get does not wait for its lists and downloads.
apt_get() {
    DEBIAN_FRONTEND=noninteractive flock --close "$cache/apt.lock" apt-get -o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 -qy "$@"
}

update_and_install() {
    apt_get update && apt_get install --no-install-recommends "$1"
}

# install_package PACKAGE: from Debian. Shows what apt-get said only if it failed.
install_package() {
    local said
    echo "installing $1"
    [ "$(id -u)" = 0 ] || return 0
    said=$(apt_get install --no-install-recommends "$1" 2>&1 || tries update_and_install "$1" 2>&1) || echo "$said"
}

# need PROGRAM PACKAGE: ends the script, loudly, if a program is missing and cannot be installed.
need() {
    # A program is on the PATH before its installation is complete, and another script may be installing it.
    flock "$cache/apt.lock" true
    command -v "$1" >/dev/null && return 0
    install_package "$2"
    command -v "$1" >/dev/null && return 0
    echo "error: $1 is missing and package $2 could not be installed: as root, 'apt-get install $2'"
    exit 1
}

# need_version NAME LEAST COMMAND…: ends the script unless the first version that the command prints is at least LEAST.
# Debian's packages of these languages are too old, so nothing is installed.
need_version() {
    local found
    found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
    printf '%s\n' "$2" "${found:-0}" | sort --version-sort --check=quiet && return 0
    echo "error: install $1 $2 or newer; '${*:3}' reports ${found:-no version}"
    exit 1
}

need_java() { need_version JDK 25 javac --version; }
need_node() { need_version Node.js 26 node --version; }
need_python3() { need_version Python 3.15 python3 --version; }

# One folder for what the checks fetch; outside the repository, so that it is kept.
cache=${CHRONIK_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/chronik-tests}
mkdir -p "$cache"

# need_python NAME ARGUMENT…: a virtual environment in the cache folder, made once with what `pip install ARGUMENT…` brings.
# Sets `venv` to its path.
need_python() {
    venv=$cache/$1
    shift
    # Two scripts may need the same environment at the same time.
    { flock 9 && make_venv "$@"; } 9>"$venv.lock"
}

make_venv() {
    [ ! -f "$venv/.complete" ] || return 0
    need_python3
    echo "installing $* into $venv"
    if ! python3 -m venv "$venv" || ! tries "$venv/bin/pip" install -q --disable-pip-version-check "$@"; then
        echo "error: pip could not install $*"
        exit 1
    fi
    touch "$venv/.complete"
}
