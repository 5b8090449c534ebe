#!/bin/sh
# Checks that the client commands compile for macOS and Windows, without warnings. Nothing is linked or run, and
# ring's build script is left out, so that no C compiler for these systems is needed.
set -eu
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
ring=$($cargo metadata --locked --format-version 1 | grep -o '"links":"ring_core_[0-9_]*"' | cut -d '"' -f 4)
for target in aarch64-apple-darwin x86_64-pc-windows-gnu; do
    [ -d "$(rustc --print target-libdir --target $target)" ] || rustup target add $target ||
        { tests/skip.sh systems "Rust's target $target cannot be installed"; continue; }
    $cargo clippy --locked -q -p cronclave --bin cronclave --target $target \
        --config "target.$target.$ring.rustc-link-lib=[]" -- -D warnings
    echo "systems: the client commands compile for $target"
done
