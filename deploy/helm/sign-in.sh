# shellcheck shell=sh
# The templates put this before the script of each Job that signs in.

# as_super_user MECHANISM COMMAND ARGUMENT…: runs chronik-server. The pipe keeps the password out of the process list.
as_super_user() (
    mechanism=$1 command=$2
    shift 2
    # The first line that is not empty, as the broker reads it, escaped for JAAS inside a properties file.
    password=$(sed 's/^\xef\xbb\xbf//; s/\r.*//; /^$/d; s/[\\"]/\\&/g; s/\\/&&/g; q' "/run/chronik/users/$SUPER_USER") || exit
    {
        printf '%s\n' "security.protocol=$PROTOCOL" "sasl.mechanism=$mechanism" "sasl.username=$SUPER_USER"
        [ ! -s /run/chronik/trust/ca.crt ] || echo ssl.ca.location=/run/chronik/trust/ca.crt
        printf 'sasl.jaas.config=ScramLoginModule required password="%s";\n' "$password"
    } | chronik-server "$command" --command-config /dev/stdin "$@"
)

# Prints the first mechanism that works. The super user has no credential for one that was enabled after its creation.
choose_mechanism() {
    for mechanism in $MECHANISMS; do
        if as_super_user "$mechanism" user list >/dev/null; then echo "$mechanism" && return; fi
    done
    echo "error: $SUPER_USER cannot log in. If the brokers are ready, set sasl.superUser to an existing user, and put its current password in the Secret." >&2
    return 1
}
