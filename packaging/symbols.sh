#!/bin/sh
# Splits BINARY: DIR/cronclave is what ships, DIR/cronclave.debug has its symbols. Debuggers and the program's
# own backtraces find them beside the installed binary. `packaging/symbols.sh BINARY DIR`; OBJCOPY names the
# tool for binaries of another processor. BINARY-rehearse ships too, without symbols.
set -eu
binary=$(realpath "$1") dir=$2 objcopy=${OBJCOPY:-objcopy}
mkdir -p "$dir"
cd "$dir"
"$objcopy" --only-keep-debug "$binary" cronclave.debug
chmod 644 cronclave.debug
"$objcopy" --strip-all --add-gnu-debuglink=cronclave.debug "$binary" cronclave
"$objcopy" --strip-all "$binary-rehearse" cronclave-rehearse
