#!/bin/sh
# Plans or applies a folder of jobs and settings in a pipeline:
#
#     cronclave.sh plan|apply FOLDER OWNER
#
# CRONCLAVE_ADDR and CRONCLAVE_TOKEN name the cluster. A plan needs only a viewer's token; it is
# checked against APPLY_ROLE, the role of the token that applies (default: admin).
set -eu
usage="usage: $0 plan|apply FOLDER OWNER"
folder=${2:?$usage} owner=${3:?$usage}
: "${CRONCLAVE_ADDR:?is not set}"

case $1 in
plan)
    code=0
    cronclave apply "$folder" --owner "$owner" --prune --dry-run --as "${APPLY_ROLE:-admin}" \
        >plan.txt 2>&1 || code=$?
    cat plan.txt
    # Indented, so that GitHub shows it as text and not as Markdown.
    [ -z "${GITHUB_STEP_SUMMARY:-}" ] || sed 's/^/    /' plan.txt >>"$GITHUB_STEP_SUMMARY"
    # Exit code 2 means that there are changes, which is no failure.
    [ "$code" = 0 ] || [ "$code" = 2 ]
    ;;
apply)
    cronclave apply "$folder" --owner "$owner" --prune --yes
    ;;
*)
    echo "$usage" >&2
    exit 1
    ;;
esac
