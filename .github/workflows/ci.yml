# Runs the steps of .ci/run, each in its own job. A step installs what it needs.
# This file has been linted (`.ci/run workflow`), but has never run on GitHub.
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

jobs:
  # The gate for each change. The thorough steps too for the tag of a release and on request. All groups once a week.
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        env:
          THOROUGH: ${{ github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
          WEEKLY: ${{ github.event_name == 'schedule' }}
        run: |
          groups=(gate)
          if [ "$THOROUGH" = true ]; then groups+=(thorough); fi
          if [ "$WEEKLY" = true ]; then groups+=(weekly); fi
          steps=$(for group in "${groups[@]}"; do bash .ci/run --list "$group" || exit; done | jq -cRn '[inputs] | unique')
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  # The steps install packages of Debian 12, and create network namespaces as root.
  step:
    name: ${{ matrix.step }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-latest
    timeout-minutes: 190
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests build earlier releases from their commits
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # A test needs a link-local address. Docker turns IPv6 off for the interface that it adds to a container.
      - run: sysctl -w net.ipv6.conf.all.disable_ipv6=0
      # The step `readme` clones the repository, which git then knows by its .git folder.
      - run: git config --global --add safe.directory '*' && rustup component add clippy rustfmt
      - run: bash .ci/run "$STEP"
        env:
          STEP: ${{ matrix.step }}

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
      - run: bash .ci/run native

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory '*'
      - run: bash .ci/run advisories

  # For the tag of a release. The files stay with the run; a person uploads them, as CONTRIBUTING.md says.
  release:
    if: github.ref_type == 'tag'
    needs: [step, native, advisories]
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container: rust:1.100.1-bookworm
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
