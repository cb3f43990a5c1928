# Runs the gate and the README's commands for every change, and all tests and the long loops once a week or on request.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: &debian
      image: gcc:16
      # The tests create namespaces and overlay mounts, which cannot be on the container's own overlay.
      options: --privileged --init --volume /tmp --volume /var/cache/thsm-hosts
    env:
      COMMAND: .ci/run
    steps: &steps
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
        with:
          node-version: 26
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: stable
          cache: false
      # git refuses another user's repository, and the programs refuse secrets in another user's directory.
      - run: chown -R root:root . "$HOME"
      - run: bash -c "$COMMAND"

  readme:
    runs-on: ubuntu-24.04
    container:
      image: node:26-trixie
      options: --init
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: chown -R root:root . "$HOME"
      - run: npm run quickstart
      - run: npm test

  slow:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    # GitHub's limit for one job, so each tier has its own.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        tier: ["test:all", "soak -- --minutes 300"]
    container: *debian
    env:
      COMMAND: npm run ${{ matrix.tier }}
    steps: *steps
