# shellcheck shell=bash disable=SC2154
# A stand-in for the base of deploy/Containerfile, made of this machine's libraries, so that nothing
# is fetched from an image registry. The script sets `work` and has sourced tests/clients/lib.sh.

# make_base_image BINARY BUILDAH…: the image has the libraries that the binary needs.
make_base_image() {
    local binary=$1 buildah=("${@:2}") program
    mkdir -p "$work"/base/usr/{bin,lib,lib64}
    ln -s usr/bin usr/lib usr/lib64 "$work/base"
    for program in sh mkdir chown; do put_in_base "$(command -v $program)"; done
    put_in_base "$binary"
    rm "$work/base$binary"
    ln -s "$(realpath /bin/sh)" "$work/base/usr/bin/sh"
    run "${buildah[@]}" from --name base scratch
    run "${buildah[@]}" add -q base "$work/base" /
    run "${buildah[@]}" commit -q base docker.io/library/debian:bookworm-slim
}

# put_in_base PROGRAM: copies it with Debian's libraries. The image would not find those of a separately installed GCC.
put_in_base() {
    local file
    for file in "$(realpath "$1")" $(LD_LIBRARY_PATH="/lib/$(uname -m)-linux-gnu" ldd "$1" | grep -o '/[^ ]*'); do
        install -D "$file" "$work/base$file"
    done
}
