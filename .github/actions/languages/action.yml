name: languages
description: Installs the versions of Go, Node.js, Java, Maven and Python that CONTRIBUTING.md lists.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    # The builds of actions/setup-python need a newer C library than Debian 12 has.
    - uses: astral-sh/setup-uv@v7
      with:
        enable-cache: false
    - shell: bash
      run: |
        uv python install --default # the version in .python-version
        uv python dir --bin >>"$GITHUB_PATH"
        curl -fsSL https://archive.apache.org/dist/maven/maven-3/3.10.3/binaries/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
        echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
