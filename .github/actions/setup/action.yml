name: setup
description: Installs the compilers and interpreters that CONTRIBUTING.md lists. The scripts install the rest themselves.
runs:
  using: composite
  steps:
    - uses: ./.github/actions/languages
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        micromamba create -q -y -p /opt/gcc --override-channels -c conda-forge gcc=16 gxx=16 cmake=4.4
        echo /opt/gcc/bin >>"$GITHUB_PATH"
        apt-get -qq update
        apt-get -qq -y install e2fsprogs
        tests/run alone tools
