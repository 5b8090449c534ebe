#!/bin/sh
# Builds only the simulator, without the shell and the API, and prints its path.
#
#     sim/simulator.sh                  target/debug/cronclave-sim, as the tests build it
#     sim/simulator.sh --unoptimised    target/unoptimised/debug/cronclave-sim, as `cargo quick-test` builds it
set -eu
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
# There are no examples. The flag selects the features that libraries have in tests, so that tests reuse this build.
simulator="--locked --profile test --features sim --bin cronclave-sim --examples"
# shellcheck disable=SC2086
case $* in
    "") .ci/cargo build $simulator ;;
    --unoptimised)
        # Only the program goes into a directory of its own, so that it does not replace the fast one.
        export CARGO_BUILD_BUILD_DIR="${CARGO_BUILD_BUILD_DIR:-$target}"
        target=$target/unoptimised
        "${CARGO:-cargo}" build --config .cargo/incremental.toml --config .cargo/unoptimised.toml $simulator --target-dir "$target"
        ;;
    *) echo "usage: sim/simulator.sh [--unoptimised]" >&2; exit 2 ;;
esac
echo "$target/debug/cronclave-sim"
