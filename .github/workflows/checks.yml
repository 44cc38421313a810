# Runs .ci/run in three parallel jobs: for each pull request, for main, and before a release.
name: checks
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
permissions:
  contents: read
concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        job: [lints, rust, suites]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The suites mount small disks and create network namespaces. They also need a first process that collects killed programs.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --volume /dev:/dev
    env:
      YEOUL_CACHE: /var/cache/yeoul
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # The copy of the sources and its build must be restored together.
      - uses: actions/cache@v4
        with:
          path: |
            /var/cache/yeoul/ci
            /usr/local/cargo/registry
          key: ${{ matrix.job }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: .ci/run ${{ matrix.job }}
