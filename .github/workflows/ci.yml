# Runs the main tests for each change, and all tests nightly and for a release.
# docs/internals/releasing.md describes the release workflow.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  # A missing tool is a failure here, not a skipped check.
  STRICT: "1"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      # A release calls this workflow for its tag.
      SCOPE: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag') && 'all' || '' }}
      CACHED: |
        ~/.cargo/registry
        .tools/npm-cache
        target/debug
        target/optimised
        cluster-tests/interop/rust_socketio/target
    steps:
      - uses: actions/checkout@v6
        with:
          # The version check needs the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The cache has the dependencies. A release is tested without it.
      - uses: actions/cache/restore@v4
        id: cache
        if: github.ref_type != 'tag'
        with:
          path: ${{ env.CACHED }}
          # costs.txt names the Rust version.
          key: tests-${{ hashFiles('**/Cargo.lock', 'Cargo.toml', 'cluster-tests/sim/optimised.toml', 'node/testdata/costs.txt') }}
          # A complete run starts empty if the key has changed, so that the cache does not grow.
          restore-keys: ${{ env.SCOPE != 'all' && 'tests-' || '' }}
      # The tests install system packages, create namespaces and mount file systems.
      - name: Test as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "$SCOPE"
      - name: Prepare the cache
        id: prepare
        if: env.SCOPE == 'all' && github.ref_type != 'tag' && steps.cache.outputs.cache-hit != 'true'
        run: |
          sudo chown -R "$USER" . ~/.cargo
          cargo clean --workspace
          cargo clean --workspace --target-dir target/optimised
      - uses: actions/cache/save@v4
        if: steps.prepare.outcome == 'success'
        with:
          path: ${{ env.CACHED }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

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
