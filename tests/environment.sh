# shellcheck shell=bash
# Removes the caller's KAFKA_ and CHRONIK_ variables, which a broker or a command would read as settings. Those that are meant
# for the tests stay. Only the outermost script does this, so a script can pass settings to those that it starts.
# launcher.py does the same for Python, and tests/broker/support for Rust.

if [ -z "${TESTS_OWN_ENVIRONMENT:-}" ]; then
    export TESTS_OWN_ENVIRONMENT=1
    for inherited in "${!KAFKA_@}" "${!CHRONIK_@}"; do
        case $inherited in
        CHRONIK_TEST_* | CHRONIK_CI_* | CHRONIK_*_ROUNDS | CHRONIK_LONG | CHRONIK_SERVER | KAFKA_VERSION) ;;
        *) unset "$inherited" ;;
        esac
    done
fi
