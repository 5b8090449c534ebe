name: Tools
description: Installs what the checks expect in Rust's image of Debian. They install the rest themselves.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        rustup target add wasm32-unknown-unknown
        apt-get update -q
        apt-get install -yq --no-install-recommends bzip2 python3-pip python3-venv
        curl -fsSL https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2 |
          tar -xj -C /usr/local bin/micromamba
    - shell: bash
      run: .github/actions/tools/nest-cgroups.sh
    # The plugin of the tests needs Go, and the browser tests a newer Node.js than Debian has.
    - uses: actions/setup-go@v6
      with: { go-version-file: tests/plugins/go.mod, cache: false }
    - uses: actions/setup-node@v6
      with: { node-version: 22 }
    - uses: actions/cache@v5
      with:
        path: |
          /usr/local/cargo/registry/index
          /usr/local/cargo/registry/cache
        key: crates-${{ hashFiles('Cargo.lock') }}
        restore-keys: crates-
