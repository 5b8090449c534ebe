#!/bin/sh
# Runs `cargo test --features sim` with these arguments, with as little compiling as possible.
#
# While no source has changed since a plain `cargo test`, it uses that build. Otherwise it builds incrementally, so that
# only the first edit costs a whole build. Both leave the simulator at target/debug/cronclave-sim.
set -eu
cd "$(dirname "$0")/.."
built=${CARGO_TARGET_DIR:-target}/debug
program=$built/cronclave-sim
# This is newer than the program if the last build was incremental.
stamp=$built/.incremental-build

changed() { find Cargo.toml Cargo.lock src sim -newer "$program" \( -name '*.rs' -o -name 'Cargo.*' \) | head -n 1; }
is_plain() { [ ! -e "$stamp" ] || [ -n "$(find "$program" -newer "$stamp")" ]; }

if [ -e "$program" ] && is_plain && [ -z "$(changed)" ]; then
    exec "${CARGO:-cargo}" test --locked --features sim "$@"
fi
mkdir -p "$built"
trap 'touch "$stamp"' EXIT
"${CARGO:-cargo}" test --config .cargo/incremental.toml --locked --features sim "$@"
