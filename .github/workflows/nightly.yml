# Runs each part of tests/nightly in a job of its own, and checks the dependencies for known vulnerabilities.
name: nightly
on:
  schedule:
    - cron: "17 18 * * *"
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/run advisories

  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "parts=$(tests/nightly list | jq --compact-output --null-input --raw-input '[inputs]')" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      max-parallel: 10
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'release' && 360 || 270 }} # GitHub allows no more than 360
    # The same container as in checks.yml.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    env:
      MINUTES: 60
      YEOUL_CACHE: /var/cache/yeoul
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the part `rolling` builds an old commit
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: SEED=$(date +%Y%m%d) tests/nightly ${{ matrix.part }}
      # The workflow cannot write to the repository. A maintainer commits the lines of a failure, so that it stays listed.
      - name: Show the new lines of the records
        if: always()
        run: git diff --unified=0 -- 'tests/*.tsv' | sed -n 's/^+/    /p' >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: ${{ matrix.part }}
          path: /tmp/yeoul-failure-*
          if-no-files-found: ignore
