# SPDX-License-Identifier: Apache-2.0
# Runs the long checks with fresh seeds for an hour each night, and the other checks that take too long for each change.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The checks leave orphans, which a first process must reap. Some make network namespaces.
      options: --init --privileged
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
      - run: tools/setup iproute2 && tools/test python
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: micromamba create --quiet --yes --prefix /opt/mongodb --channel conda-forge mongodb=7.0.34
      - run: .build-venv/tests/bin/python tools/checks/soak --minutes 60 --mongod /opt/mongodb/bin/mongod

  power-cuts:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The check needs FUSE, and must see the loop devices that it creates.
      options: --init --privileged --volume /dev:/dev
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - run: tools/setup e2fsprogs python3 && tools/build quick
      - run: tools/test python
      - run: .build-venv/tests/bin/python tools/checks/power-cuts .build/debug/tholos --cuts 100

  check:
    strategy:
      fail-fast: false
      matrix:
        command:
          - tools/test python && tools/build quick && .build-venv/tests/bin/python tools/checks/upgrade-test --new "$PWD/.build/debug/tholos"
          - tools/test python && tools/build quick && .build-venv/tests/bin/python tools/checks/upgrade-test --new "$PWD/.build/debug/tholos" --tls --shards 2
          - tools/test build swift
          - tools/package && tools/checks/package-test
          - tools/checks/sanitize address
          - tools/checks/sanitize thread && tools/checks/sanitize thread server
          - tools/checks/fuzz all 120
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      options: --init --privileged
    timeout-minutes: 120
    steps:
      # With git present, the checkout is a clone, whose history has the releases.
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: tools/setup
      - run: ${{ matrix.command }}
