# Runs the checks of .ci/run, which install what they need.
# This file has been linted (`.ci/run lint workflow`), but has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}-${{ github.event_name }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

env:
  # Clippy's lints and the counts of instructions depend on the compiler.
  RUSTUP_TOOLCHAIN: "1.100.1"
  DEPTH: ${{ github.event_name == 'schedule' && '--weekly' || '' }}

jobs:
  # Each change gets a job for each step of the gate, and one for the advisories. A tag, a request and the weekly run get a job for
  # each part of the release check, too, so that a failed part can be repeated alone.
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        env:
          RELEASE: ${{ github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        run: |
          list() {
            bash .ci/run --list gate | cut -d ' ' -f 1
            echo security advisories
            if [ "$RELEASE" = true ]; then bash .ci/run ${DEPTH:+"$DEPTH"} --list release; fi
          }
          checks=$(list | jq -cRn '[inputs] | unique')
          echo "checks=$checks" >>"$GITHUB_OUTPUT"

  # The checks install packages of Debian, and create network namespaces as root.
  check:
    name: ${{ matrix.check }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.list.outputs.checks) }}
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: rust:1.100.1-trixie
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26 # for pyright, and the tests of the web pages
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # A test needs a link-local address. Docker turns IPv6 off for the interface that it adds to a container.
      - run: sysctl -w net.ipv6.conf.all.disable_ipv6=0
      # `package readme` clones the repository, which git then knows by its .git folder.
      - run: git config --global --add safe.directory '*' && rustup component add clippy rustfmt
      - run: xargs bash .ci/run <<<"$DEPTH $CHECK"
        env:
          CHECK: ${{ matrix.check }}

  native:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - run: git config --global core.autocrlf false # tests compare files
      - uses: actions/checkout@v7
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - run: bash .ci/run platforms native

  # For the tag of a release. The files stay with the run; a person uploads them, as CONTRIBUTING.md says.
  artifacts:
    if: github.ref_type == 'tag'
    needs: [check, native]
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container: rust:1.100.1-trixie
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory '*'
      - run: .ci/need - python3-venv musl-gcc musl-tools umoci umoci busybox busybox-static
      - name: Wheels and source archive
        run: python/wheels --repository "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - name: Packages and image
        run: packaging/build
      - uses: actions/upload-artifact@v7
        with:
          name: python
          path: target/wheels/swim_cluster-*
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            target/packaging/*.deb
            target/packaging/*.rpm
            target/packaging/*.apk
            target/packaging/*.oci.tar
          if-no-files-found: error
