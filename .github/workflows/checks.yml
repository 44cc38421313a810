# Runs .ci/run in three parallel jobs, and a short check on a Mac: for each pull request, for main, and before a release.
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
    # The suites mount small disks and create network namespaces and cgroups. They also need a first process that collects killed programs.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    env:
      YEOUL_CACHE: /var/cache/yeoul
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # The copy of the sources and its build must be restored together.
      - uses: actions/cache@v5
        with:
          path: |
            /var/cache/yeoul/ci
            /usr/local/cargo/registry
          key: ${{ matrix.job }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: .ci/run ${{ matrix.job }}

  # The end-to-end suites need Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --locked
      - run: cargo test --locked -p yeoul-host -p yeoul-store
      - name: A record survives kill -9
        timeout-minutes: 5
        run: |
          export PATH="$PWD/target/debug:$PATH"
          yeoul server --data "$RUNNER_TEMP/data" &
          yeoul wait
          yeoul topics --create --topic lines
          echo first | yeoul produce --topic lines
          kill -9 $!
          wait
          yeoul server --data "$RUNNER_TEMP/data" &
          yeoul wait
          test "$(yeoul consume --topic lines --from-beginning --max-messages 1)" = first
          yeoul stop
          wait $!
