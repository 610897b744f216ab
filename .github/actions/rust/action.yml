name: Rust
description: Installs the Rust version that node/testdata/costs.txt was recorded with, so that `make guard` enforces its counts
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        version=$(sed -n 's/^# rustc \([^ ]*\).*/\1/p' node/testdata/costs.txt)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$version"
