#!/bin/sh
# Says that a check cannot run on this machine: `tests/skip.sh NAME REASON`. Every check that is left out calls it.
#
# With CI=true it fails, unless tests/excused-skips.txt has the name. It also adds the line to the file that
# CRONCLAVE_SKIPS names, so that a run can end with the list.
set -eu
name=${1:?name the check} reason=${2:?give the reason}
excuse=$(awk -F ': ' -v name="$name" '$1 == name { print substr($0, length(name) + 3) }' \
    "$(dirname "$0")/excused-skips.txt")
line="$name: $reason${excuse:+ (excused: $excuse)}"
echo "NOT RUN: $line" >&2
[ -z "${CRONCLAVE_SKIPS:-}" ] || echo "$line" >> "$CRONCLAVE_SKIPS"
if [ "${CI:-}" = true ] && [ -z "$excuse" ]; then
    echo "With CI=true this is a failure. Provide what it lacks, or excuse it in tests/excused-skips.txt." >&2
    exit 1
fi
