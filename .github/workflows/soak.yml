name: Soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "parts=$(.ci/soak --list | jq -Rc 'split(" ")')" >> "$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    container: { image: "rust:1.95-bookworm", options: --privileged }
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/tools
      - run: cargo fetch --locked
      # Each night continues with the inputs of the last one. A cache never changes, so each run saves a new one.
      - if: matrix.part == 'fuzz'
        id: corpus
        uses: actions/cache/restore@v5
        with:
          path: fuzz/found
          key: fuzz-corpus-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: fuzz-corpus-
      - run: make soak PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
      - if: always() && steps.corpus.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          path: fuzz/found
          key: ${{ steps.corpus.outputs.cache-primary-key }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.part }}
          path: |
            target/soak
            fuzz/artifacts

  # New faults of libraries become known without a change here. A list that cannot be fetched is a failure.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v6
      - name: Install Rust
        run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: cargo fetch --locked
      - run: git clone --depth 1 https://github.com/rustsec/advisory-db "$RUNNER_TEMP/advisories"
      - run: tests/audit/run.sh "$RUNNER_TEMP/advisories"
