# Builds and publishes the release of a tag (docs/internals/releasing.md). Nothing is published until everything is built
# and tested. Each destination has its own job, which gets only its own credential and can be repeated alone.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

env:
  STRICT: "1"
  # The Makefile converts it to lower case.
  REGISTRY: ghcr.io/${{ github.repository_owner }}

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: make versions
        env:
          TAG: ${{ github.ref_name }}

  test:
    needs: version
    uses: ./.github/workflows/ci.yml

  advisories:
    needs: version
    uses: ./.github/workflows/advisories.yml

  platform:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: make dist-platform
      - name: Run the image
        run: sudo --preserve-env env "PATH=$PATH" make image-check
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.runner }}
          path: dist/roomcast-*
          if-no-files-found: error

  common:
    needs: version
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # npm's trusted publishing rejects a package that does not name this repository.
      - name: Name the repository in the npm packages
        run: |
          for package in client-sdk/node-backend client-sdk/web; do
            (cd "$package" && npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git")
          done
      - run: make dist-common
      - uses: actions/upload-artifact@v7
        with:
          name: dist-common
          path: dist/roomcast-*
          if-no-files-found: error

  registry:
    needs: [test, advisories, platform, common]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - run: make registry-login
        env:
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
      - run: make publish-image publish-chart

  # An upload to crates.io, npm or PyPI cannot be replaced, so these follow the registry.
  crates:
    needs: registry
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      # The job `test` has compiled the packages. No build script runs while the token is set.
      - run: make publish-crates PUBLISH_FLAGS=--no-verify
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  npm:
    needs: registry
    strategy:
      fail-fast: false
      matrix:
        package: [backend, client]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      # Trusted publishing: npm exchanges this job's identity for a short-lived token.
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          # Trusted publishing needs npm 11.5.1, which older Node.js releases lack.
          node-version: 24
          check-latest: true
      - uses: actions/download-artifact@v8
        with:
          name: dist-common
          path: dist
      - run: make publish-npm
        env:
          NPM_PACKAGES: ${{ matrix.package }}

  pypi:
    needs: registry
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist-common
          path: dist
      - run: make publish-pypi
        env:
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}

  release:
    needs: registry
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - run: make checksums
      - run: make publish-release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
