# SPDX-License-Identifier: Apache-2.0
# Runs the test suite on each change. A tag also builds the .deb, the tarball and the container image, and attaches them to a release.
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
      # The tests leave orphans, which a first process must reap. Some make network and mount namespaces.
      options: --init --privileged
    env:
      THOLOS_NO_SKIPS: 1
    timeout-minutes: 90
    steps:
      # With git present, the checkout is a clone, which the linter needs.
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git rsync zstd
      - uses: actions/checkout@v6
        with:
          # A test takes the files of a release from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # tools/test installs Biome and MinIO with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - name: Install mongodump and mongorestore
        run: |
          micromamba create --quiet --yes --prefix /opt/mongo-tools --channel conda-forge mongo-tools
          ln -s /opt/mongo-tools/bin/mongodump /opt/mongo-tools/bin/mongorestore /usr/local/bin
      - name: Identify the compiler and the system headers
        id: system
        run: |
          tools/setup
          echo "hash=$({ swift --version 2>&1; dpkg-query --show '*-dev' python3; } | sha256sum | cut -c1-16)" >> "$GITHUB_OUTPUT"
      # Only a run that passes saves its cache, so a cached object hides no compiler warning.
      - uses: actions/cache@v5
        with:
          path: |
            .build
            .build-venv
          key: test-${{ steps.system.outputs.hash }}-${{ hashFiles('Package.swift', 'tools/build', 'tools/test') }}-${{ github.sha }}
          restore-keys: test-${{ steps.system.outputs.hash }}-${{ hashFiles('Package.swift', 'tools/build', 'tools/test') }}-
      # A checkout makes every file look changed. In the cached copy, only files with new content get a new time.
      - name: Restore the modification times of unchanged sources
        run: |
          rsync --recursive --links --checksum --delete --mkpath Package.swift Sources Tests .build/cached-sources/
          rsync --recursive --links --times --ignore-times .build/cached-sources/ ./
      - run: .ci/run

  package:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    container: swift:6.3-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      # A release is built without a cache.
      - run: tools/package packages
      - uses: actions/upload-artifact@v7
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
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: sha256sum -- tholos* > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." tholos* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
