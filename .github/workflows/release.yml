name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    container: buildpack-deps:bookworm # One image takes its tools from Debian.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The scripts need the tags, and the commits of earlier releases.
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: azure/setup-helm@v4
      - run: git config --system --add safe.directory "*"
      - run: make release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: |
            dist/release
            dist/notes.md
  # Only this job may write, and it runs no code of the repository or its dependencies.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md release/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
