name: nightly
on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  full:
    runs-on: ubuntu-24.04
    container: # The steps install Debian packages as root, and make namespaces.
      image: buildpack-deps:bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The scripts need the tags, and the commits of earlier releases.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --system --add safe.directory "*"
      - run: .ci/full
  vulnerabilities:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The scripts need the tags, and the commits of earlier releases.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: make vulnerabilities
