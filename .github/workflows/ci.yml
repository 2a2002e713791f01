# SPDX-License-Identifier: MPL-2.0
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    # The tests install Debian's packages as root, and make network namespaces and mounts.
    container:
      image: debian:12
      options: --privileged --init
    steps:
      # Without git, the checkout would have no history.
      - run: apt-get -qq update && apt-get -qq install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests of downgrades compile released commits
          persist-credentials: false
      # The runner's user owns the checkout, and some tests have a HOME of their own.
      - run: git config --system --add safe.directory '*'
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - run: .ci/run

  # .ci/run builds the image with buildah and the Go of the machine. This is the other way.
  docker:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: docker build -f deploy/Containerfile -t apikeys .
      - name: Check a key at the gateway of the image
        run: |
          docker run --detach --name apikeys -p 127.0.0.1:9180:9180 apikeys \
            dev -listen=0.0.0.0 -gateway=/example/gateway.hcl -import=/example/keys.csv
          trap 'docker logs apikeys' EXIT
          key=$(sed -n 2p docs/how-to/examples/dev/keys.csv | cut -d , -f 2)
          curl --fail --silent --show-error --retry 20 --retry-delay 1 --retry-all-errors \
            -H "X-API-Key: $key" -H 'X-Forwarded-Method: GET' -H 'X-Forwarded-Uri: /orders' http://127.0.0.1:9180/auth
