name: tools
description: Installs Go and Node.js. The scripts in .ci install the rest.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: go.mod
    - uses: actions/setup-node@v6
      with:
        node-version: 20
