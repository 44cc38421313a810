# Builds and publishes a release when a tag such as v0.1.0 is pushed. See docs/internals/releasing.md.
# A start by hand builds and tries the same files, and publishes nothing.
name: release
on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}

jobs:
  checks:
    uses: ./.github/workflows/checks.yml

  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    # The programs must not need a newer C library than the images have. Buildah needs the privileges for its mounts.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    env:
      BUILDAH_ISOLATION: chroot
      STORAGE_DRIVER: vfs
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/languages
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - run: |
          git config --global --add safe.directory "$PWD"
          IMAGE=ghcr.io/${GITHUB_REPOSITORY,,} packaging/release
      - name: Keep the chart of one architecture
        if: runner.arch != 'X64'
        run: rm target/package/*.tgz*
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ runner.arch }}
          path: target/package

  macos:
    runs-on: macos-15
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - name: Install Rust, and the GNU tools that the scripts use
        run: |
          rustup toolchain install 1.100 --profile minimal
          rustup default 1.100
          brew install bash coreutils gnu-tar
          printf '%s\n' "$(brew --prefix)"/opt/{bash/bin,coreutils/libexec/gnubin,gnu-tar/libexec/gnubin} >>"$GITHUB_PATH"
      - run: packaging/archive
      - name: Build and try the wheel, with the programs of the archive
        run: |
          tar --extract --directory "$RUNNER_TEMP" --file target/package/*-macos.tar.gz
          packaging/wheel "$RUNNER_TEMP"/yeoul-*-macos/yeoul target/package
      - uses: actions/upload-artifact@v6
        with:
          name: macos
          path: target/package

  publish:
    if: github.event_name == 'push'
    needs: [checks, build, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
      - name: Push each image, with both architectures under one tag
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          for suffix in "" -minimal; do
            buildah manifest create "list$suffix"
            for file in *-image"$suffix".tar.gz; do
              unpacked=$RUNNER_TEMP/${file%.gz}
              gunzip <"$file" >"$unpacked"
              buildah manifest add "list$suffix" "docker-archive:$unpacked"
            done
            buildah manifest push --all --format v2s2 "list$suffix" "docker://ghcr.io/${GITHUB_REPOSITORY,,}:${TAG#v}$suffix"
          done
      - name: Push the chart
        run: |
          helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          helm push ./*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - name: Create the release
        run: |
          gh release create "$TAG" ./* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$TAG/CHANGELOG.md)."
