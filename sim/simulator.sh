#!/bin/sh
# Builds target/debug/cronclave-sim, with as little compiling as possible.
#
# Where the tests were built, it shares their libraries. Elsewhere it builds only the simulator, without the shell, the
# API and the libraries of tests. Cargo chooses other features of libraries for that, so tests cannot reuse this build.
set -eu
cd "$(dirname "$0")/.."
for tests in "${CARGO_TARGET_DIR:-target}"/debug/deps/simulations-*; do
    [ ! -e "$tests" ] || exec sim/test.sh -q --no-run --test simulations
done
exec "${CARGO:-cargo}" build --locked --profile test -p cronclave-sim --features sim --bin cronclave-sim
