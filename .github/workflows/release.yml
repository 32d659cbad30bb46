# Builds, tests and publishes a release. It provides the machines, and deploy/release does the work.
# A manual run stops before publishing, and leaves the files as artifacts of the run.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # Docker's defaults forbid io_uring, which the training must use, and the mounts of buildah.
      options: --privileged --init --ulimit memlock=-1:-1
    env:
      # The overlay driver does not work on the container's own overlayfs.
      STORAGE_DRIVER: vfs
      CARGO_NET_RETRY: "10"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check the tag
        if: github.ref_type == 'tag'
        run: deploy/release check "$GITHUB_REF_NAME"
      - name: Install the packaging tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends binutils buildah ca-certificates dpkg-dev rpm
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Build and pack
        run: |
          binary=$(deploy/old-glibc run deploy/build-release)
          deploy/old-glibc check "$binary"
          deploy/release pack "$binary" target/dist
      - name: Smoke test
        run: deploy/release smoke target/dist
      - uses: actions/upload-artifact@v7
        with:
          name: release-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error
          retention-days: 7

  publish:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: release-*
          merge-multiple: true
          path: target/dist
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          deploy/release publish "$GITHUB_REF_NAME" target/dist "ghcr.io/$GITHUB_REPOSITORY"
