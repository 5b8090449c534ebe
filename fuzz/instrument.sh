#!/bin/sh
# Calls rustc for run.py, and adds libFuzzer's counters to the crates whose branches matter. The
# fuzzer clears and reads all counters for each input, so those of other libraries only cost time.
case "${CARGO_PKG_NAME:-}:${CARGO_CRATE_NAME:-}" in
  *:build_script_* | *macros:* | *derive:*) exec "$@" ;;
  cronclave* | openraft:* | foca:* | postcard:* | *saphyr* | granit* | *tmpl* | x509-parser:*) ;;
  *) exec "$@" ;;
esac
# Traced comparisons find the keywords of a parser. They only slow down a node, whose input selects from choices.
case $CARGO_PKG_NAME in
  *-base | *-consensus | *-core | *-fuzz | *-history | *-scheduler | foca | openraft | postcard) compares= ;;
  *) compares=trace-compares ;;
esac
for option in level=3 inline-8bit-counters pc-table $compares; do
  set -- "$@" "-Cllvm-args=-sanitizer-coverage-$option"
done
exec "$@" -Cpasses=sancov-module
