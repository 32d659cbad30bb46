# The checks that every change must pass.
name: Gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  gate:
    uses: ./.github/workflows/run.yml
    with:
      # The gate has 40 minutes. The rest is for setup, and lets .ci/run report its own timeout.
      timeout-minutes: 50
