name: nightly
on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - id: list
        run: echo "steps=$(.ci/full --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"
  # Each step has a job of its own, because GitHub ends a job after six hours.
  step:
    needs: list
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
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
      - run: .ci/full "$STEP"
        env:
          STEP: ${{ matrix.step }}
          RESULTS: /tmp/results
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: result-${{ matrix.step }}
          path: /tmp/results
  table:
    needs: step
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: actions/download-artifact@v4
        with:
          pattern: result-*
          merge-multiple: true
          path: /tmp/results
      - run: .ci/full --table
        env:
          RESULTS: /tmp/results
  vulnerabilities:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The scripts need the tags, and the commits of earlier releases.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: make vulnerabilities
