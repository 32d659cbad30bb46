#!/usr/bin/env bash
# deploy/Containerfile: builds the image with a binary that is there already, and runs it as its own user.
#
#   tests/deploy/container.sh BINARY
#
# The image's base is made of this machine's libraries, so that nothing is fetched from an image registry. Needs root;
# exits with 77 without it. Installs Debian's buildah when missing.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
. "$here/base-image.sh"
binary=$(realpath "${1:?usage: container.sh BINARY}")
if [ "$(id -u)" != 0 ]; then
    echo "the container image was NOT checked: that needs root"
    exit 77
fi
need buildah buildah
need curl curl

work=$(mktemp -d)
broker=
clean() {
    [ -z "$broker" ] || kill "$broker" 2>/dev/null
    wait
    rm -rf "$work" "$out"
}
trap clean EXIT
images=(buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs)

check "the image is built"
make_base_image "$binary" "${images[@]}"
install -D -s "$binary" "$work/build/source/target/release/chronik-server"
mkdir -p "$work/build/etc/ssl/certs"
touch "$work/build/etc/ssl/certs/ca-certificates.crt"
# The folder takes the place of the stage that compiles.
run "${images[@]}" build --format docker --isolation chroot --pull-never --build-context "build=$work/build" -t chronik \
    -f "$here/../../deploy/Containerfile" "$work/build"
run "${images[@]}" inspect --type image --format '{{.OCIv1.Config.Entrypoint}} {{.OCIv1.Config.Cmd}}' chronik
prints '^\[chronik-server\] \[standalone\]'

check "its user can run the broker"
port=$(free_ports 1)
run "${images[@]}" from --name broker --pull-never --security-opt seccomp=unconfined \
    --ulimit "nofile=$(ulimit -Hn)" chronik
run "${images[@]}" inspect --type image --format '{{range .Docker.Config.Healthcheck.Test}}{{.}} {{end}}' chronik
prints '^CMD chronik-server '
read -ra health <"$out"
health=("${images[@]}" run --isolation chroot -e "CHRONIK_KAFKA_PORT=$port" broker -- "${health[@]:1}")
fails "${health[@]}"
prints 'Connection refused'
"${images[@]}" run --isolation chroot -e CHRONIK_KAFKA_PORT=$port -e CHRONIK_WAL_BUDGET_BYTES=67108864 broker -- \
    chronik-server standalone >"$work/log" 2>&1 &
broker=$!
for _ in $(seq 1200); do
    curl -fsS "localhost:$port/health/ready" >"$out" 2>&1 && break
    sleep 0.1
done
prints '^ready$'
grep -Eq '^  data +/data$' "$work/log" || wrong "its data folder is not the volume"
[ "$current_ok" = 1 ] || cat "$work/log"

check "its health check sees that"
run "${health[@]}"
prints '^ready$'

check "a secret that all users can read is accepted on a read-only mount, and only there"
install -D -m 644 /dev/stdin "$work/secrets/token" <<<0123456789abcdef
with_secrets=(broker -- chronik-server config check --admin-token-file /secrets/token)
run "${images[@]}" run --isolation chroot -v "$work/secrets:/secrets:ro" "${with_secrets[@]}"
fails "${images[@]}" run --isolation chroot -v "$work/secrets:/secrets:rw" "${with_secrets[@]}"
prints 'all users have access to this secret'

check "a volume in the place of Kafka's data and a placeholder stop a new node"
mkdir "$work/volume"
run "${images[@]}" from --name new --pull-never --security-opt seccomp=unconfined \
    --ulimit "nofile=$(ulimit -Hn)" chronik
inside=("${images[@]}" run --isolation chroot)
for place in /var/lib/kafka/data /bitnami; do
    fails "${inside[@]}" -v "$work/volume:$place" new -- chronik-server config check
    prints "a volume is mounted at $place"
done
run "${inside[@]}" -v "$work/volume:/bitnami" new -- chronik-server config check --data-dir /data
run "${inside[@]}" -v "$work/volume:/bitnami" broker -- chronik-server config check
prints "^warning: a volume is mounted"
fails "${inside[@]}" new -- chronik-server config check --advertised-listeners "PLAINTEXT://\${POD_NAME}:9092"
prints 'POD_NAME.* is not a name or an address'

check "the stage that compiles, which does not run here, strips the binary"
run grep -A 1 '^RUN cargo build' "$here/../../deploy/Containerfile"
prints '^ +strip target/release/chronik-server$'
summary "container image"
