# SPDX-License-Identifier: Apache-2.0
# Runs every test on each change. A tag also builds the .deb, the tarball and the container image, and attaches them to a release.
name: CI

on:
  push:
    branches: [main]
    tags: ["*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The tests leave orphans, which a first process must reap.
      options: --init
    timeout-minutes: 90
    steps:
      # With git present, the checkout is a clone, which the linter needs.
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: biomejs/setup-biome@v2
        with:
          # The same as in tools/test.
          version: 2.4.10
      - run: .ci/run

  package:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    container: swift:6.3-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: tools/package packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages
          if-no-files-found: error

  release:
    needs: [test, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: sha256sum -- tholos* > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." tholos* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
