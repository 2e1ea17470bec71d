name: gate
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  gate:
    timeout-minutes: 90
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
      - run: git config --system --add safe.directory "*"
      - run: .ci/run
