# The checks that take too long for the gate, with one runner for each part.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    strategy:
      fail-fast: false
      matrix:
        part: [simulation, clients, faults, release]
    uses: ./.github/workflows/run.yml
    with:
      part: ${{ matrix.part }}
      timeout-minutes: 240
