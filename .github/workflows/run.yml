# The job that gate.yml and nightly.yml share. It only provides the machine: the checks are defined in .ci/run.
name: Run checks

on:
  workflow_call:
    inputs:
      part:
        description: The part of the full run. If empty, the gate runs.
        type: string
        default: ""
      timeout-minutes:
        description: The time limit of the job, including setup.
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    # The container is privileged and runs the code of pull requests, so use only disposable runners.
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    container:
      # .ci/run needs root on Debian. Rust is pinned because a new Clippy lint would fail unrelated changes.
      image: rust:1.100-bookworm
      # Docker's defaults forbid io_uring, namespaces and mounts. The init process reaps orphaned brokers.
      options: --privileged --init --cgroupns=host --ulimit memlock=-1:-1
      volumes:
        # Loop and zram devices that the tests create appear only in the host's /dev.
        - /dev:/dev
        # This keeps the tests' data directories off overlayfs.
        - /tmp
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Set up git and Rust
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      # Some checks install programs that Debian does not package.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Debian's older Maven only fetches the current one.
      - name: Install Maven
        run: |
          apt-get update && apt-get install -y --no-install-recommends maven
          mvn -q -B dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=/opt -DmarkersDirectory=/tmp
          echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      - name: Run the checks
        env:
          PART: ${{ inputs.part }}
          # A skipped step fails the run unless this comma-separated list names it.
          CHRONIK_CI_ALLOW_SKIP: ${{ vars.CHRONIK_CI_ALLOW_SKIP }}
        run: |
          if [ -n "$PART" ]; then .ci/run full "$PART"; else .ci/run; fi
