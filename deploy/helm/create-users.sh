#!/bin/sh
# Gives each user in the mounted Secret its password. templates/users.yaml runs this as a Job.
set -eu
cd /run/chronik/users

# The first line that is not empty, as the broker reads it, escaped for JAAS inside a properties file.
password=$(sed 's/^\xef\xbb\xbf//; s/\r.*//; /^$/d; s/[\\"]/\\&/g; s/\\/&&/g; q' "./$SUPER_USER")

# The pipe keeps the super user's password out of the process list.
user() {
    {
        printf '%s\n' "security.protocol=$PROTOCOL" "sasl.mechanism=$mechanism" "sasl.username=$SUPER_USER"
        [ ! -s ../trust/ca.crt ] || echo ssl.ca.location=/run/chronik/trust/ca.crt
        printf 'sasl.jaas.config=ScramLoginModule required password="%s";\n' "$password"
    } | chronik-server user --command-config /dev/stdin "$@"
}

# The super user has no credential for a mechanism that was enabled after its creation.
choose_mechanism() {
    for mechanism in $MECHANISMS; do
        if user list >/dev/null; then return; fi
    done
    echo "error: $SUPER_USER cannot log in. If the brokers are ready, set sasl.superUser to an existing user, and put its current password in the Secret." >&2
    exit 1
}

choose_mechanism
status=0
for name in * .[!.]*; do
    if [ -f "$name" ] && [ "$name" != "$SUPER_USER" ]; then
        user create --if-not-exists --password-file "./$name" -- "$name" &&
            user alter --password-file "./$name" -- "$name" || status=1
    fi
done
exit $status
