# Runs the test suite. docs/internals/releasing.md describes the release workflow.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  # A missing tool is a failure here, not a skipped check.
  STRICT: "1"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          # The version check and the rolling upgrade test need the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The tests install system packages, create namespaces and mount file systems.
      - name: Test as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - run: make test

  rehearsal:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make rehearsal
      - run: make publish-crates PUBLISH_FLAGS=--dry-run
