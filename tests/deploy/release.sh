#!/usr/bin/env bash
# deploy/release: packs a binary, runs the smoke test, and publishes to a registry on loopback.
#
#   tests/deploy/release.sh BINARY
#
# The second architecture is a relabelled copy of the first, and `gh` only records its arguments.
# Needs root and Debian; exits with 77 elsewhere. Installs buildah when missing, and unpacks
# Debian's docker-registry into the cache directory.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../clients/lib.sh"
. "$here/../launcher.sh"
. "$here/base-image.sh"
binary=$(realpath "${1:?usage: release.sh BINARY}")
if [ "$(id -u)" != 0 ] || ! command -v dpkg >/dev/null; then
    echo "the release script was NOT checked: that needs root and Debian"
    exit 77
fi
need buildah buildah
need curl curl
need dpkg-shlibdeps dpkg-dev
need openssl openssl
need rpmbuild rpm
need strip binutils
need update-ca-certificates ca-certificates

work=$(mktemp -d)
folder=$work
trap 'stop KILL; rm -rf "$work" "$out"' EXIT

# Installing the package would start a service.
registry_server=$cache/docker-registry/usr/bin/docker-registry
if [ ! -x "$registry_server" ]; then
    (cd "$work" && tries apt_get update && tries apt_get download docker-registry) >"$out" 2>&1
    dpkg-deb --extract "$work"/docker-registry_*.deb "$cache/docker-registry" || { cat "$out" && exit 1; }
fi

release=$here/../../deploy/release
dist=$work/dist
version=$("$binary" --version | cut -d' ' -f2)
own=$(dpkg --print-architecture)
other=arm64
[ "$own" != arm64 ] || other=amd64
registry=127.0.0.1:$(free_ports 1)

export CONTAINERS_STORAGE_CONF=$work/storage.conf
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$work/images" "$work/run" \
    >"$CONTAINERS_STORAGE_CONF"
install -D /dev/stdin "$work/bin/gh" <<END
#!/bin/sh
[ "\$2" != view ] || exec test -e "$work/gh-arguments"
printf '%s\n' "\$@" >"$work/gh-arguments"
END
PATH=$work/bin:$PATH

check "the tag and the binary must have the version of Cargo.toml"
run "$release" check "v$version"
for tag in "$version" "v$version.1" v0.0.0; do
    fails "$release" check "$tag"
    prints "use the tag v$version"
done
install /dev/stdin "$work/old" <<<$'#!/bin/sh\necho chronik-server 0.0.0'
fails "$release" pack "$work/old" "$dist"
prints 'has the version 0.0.0'

check "a program that was linked with this machine's glibc is not taken for a portable one"
fails "$here/../../deploy/old-glibc" check /bin/bash
prints 'needs glibc 2'

check "one binary becomes an archive, a package and an image"
make_base_image "$binary" buildah
[ "$current_ok" = 1 ] || exit 1
run "$release" pack "$binary" "$dist"
run tar -tvzf "$dist/chronik-$version-linux-$own.tar.gz"
prints "^-rwxr-xr-x root/root .* chronik-$version/chronik-server$"
prints "/LICENSE$"
run dpkg-deb --field "$dist/chronik_${version}_$own.deb" Version
prints "^${version/-/\~}$"

check "all three start, produce and consume"
run "$release" smoke "$dist"
prints_count 3 '^the (archive|package|image) starts, produces and consumes$'

check "the smoke test rejects an archive with another binary"
cp -r "$dist" "$work/mixed"
install -D "$work/old" "$work/chronik-$version/chronik-server"
run tar -czf "$work/mixed/chronik-$version-linux-$own.tar.gz" -C "$work" "chronik-$version"
fails "$release" smoke "$work/mixed"
prints 'do not have the same binary'

check "nothing is published without both architectures"
export SSL_CERT_FILE=$work/registry.crt
run openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.1 \
    -keyout "$work/registry.key" -out "$SSL_CERT_FILE"
cat >"$work/registry.yml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: $work/registry}}
http: {addr: "$registry", tls: {certificate: $SSL_CERT_FILE, key: $work/registry.key}}
END
start registry "$registry_server" serve "$work/registry.yml"
await_log registry 'listening on' || exit 1
fails "$release" publish "v$version" "$dist" "$registry/Owner/Chronik"
prints "lacks chronik-$version-linux-$other.tar.gz"
run curl -fsS --cacert "$SSL_CERT_FILE" "https://$registry/v2/_catalog"
prints '"repositories":\[\]'
[ ! -e "$work/gh-arguments" ] || wrong "gh was called"

check "the image has both architectures and its health check, under a name in lower case"
cp "$dist/chronik-$version-linux-"{"$own","$other"}.tar.gz
cp "$dist/chronik_${version}_"{"$own","$other"}.deb
for machine in x86_64 aarch64; do
    [ $machine = "$(uname -m)" ] || cp "$dist/chronik-$version."{"$(uname -m)",$machine}.rpm
done
run buildah from --format docker --name other "docker-archive:$dist/image-$version-$own.tar"
run buildah config --arch "$other" other
run buildah commit -q --format docker other "docker-archive:$dist/image-$version-$other.tar"
run "$release" publish "v$version" "$dist" "$registry/Owner/Chronik"
image=$registry/owner/chronik:$version
run buildah manifest inspect "$image"
prints_count 2 '"architecture": "(amd64|arm64)"'
for architecture in "$own" "$other"; do
    run buildah pull --quiet --policy always --arch "$architecture" "$image"
    run buildah inspect --type image \
        --format '{{.Docker.Architecture}} {{.Docker.Config.Healthcheck.Test}}' "$image"
    prints "^$architecture \[CMD chronik-server doctor "
done

check "the release has the archives, the packages and their checksums"
run cat "$work/gh-arguments"
prints "^v$version$"
prints "\`$image\`"
prints_count 7 "^$dist/"
prints_count 7 "^$dist/(chronik.*\.(tar\.gz|deb|rpm)|SHA256SUMS)$"
run env -C "$dist" sha256sum --check SHA256SUMS
prints_count 6 ': OK$'

check "a release is published only once"
fails "$release" publish "v$version" "$dist" "$registry/Owner/Chronik"
prints 'is published already'
summary "release script"
