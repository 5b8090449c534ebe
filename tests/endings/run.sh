#!/bin/sh
# Ends commands of many shapes in many ways, on real nodes: docs/internals/reliability.md.
# `run.sh --help` lists the options. CRONCLAVE names the program.
#
# Everything runs in namespaces of its own, so no packet leaves, and no process, account or rule for sudo is left.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
export CRONCLAVE="${CRONCLAVE:-${CARGO_TARGET_DIR:-$here/../../target}/debug/cronclave}"
export PATH="$PATH:/usr/sbin:/sbin" PYTHONPATH="$here/../support:$here/../robustness"
status=0
not_run() { "$here/../skip.sh" endings "$1" || status=1; exit $status; }

# This part needs no privileges.
python3 -B "$here/overlaps.py" || status=1

[ "$(id -u)" = 0 ] || not_run "it needs root"
missing=
for pair in ip:iproute2 sudo:sudo; do
    command -v "${pair%:*}" > /dev/null || missing="$missing ${pair#*:}"
done
if [ -n "$missing" ]; then
    # shellcheck disable=SC2086
    apt-get update -q && apt-get install -qy --no-install-recommends $missing ||
        not_run "install these packages (the names are Debian's):$missing"
fi
own="unshare --net --mount --pid --mount-proc --kill-child"
refusal=$($own ip link add name v0 type veth peer name v1 2>&1) ||
    not_run "this system does not allow namespaces ($refusal)"

# Control groups outlive the namespaces, so all of them are below one that is removed from here.
CGROUP_MOUNT=$(findmnt -nt cgroup2 -o TARGET | head -n 1)
CGROUP=$CGROUP_MOUNT$(sed -n 's/^0:://p' /proc/self/cgroup)/endings-$$
if [ -n "$CGROUP_MOUNT" ] && mkdir "$CGROUP" 2> /dev/null; then
    trap 'find "$CGROUP" -depth -type d -exec rmdir {} +' EXIT
    trap 'exit 1' INT TERM
else
    CGROUP=
    "$here/../skip.sh" endings-cgroups "nodes with cgroups need a writable cgroup of version 2"
fi
export CGROUP CGROUP_MOUNT

# The shell is process 1 in there, and collects the processes that killed nodes leave behind.
# shellcheck disable=SC2016
$own sh -c 'mount -t tmpfs -o mode=755 none /run && python3 -Bu "$@"; exit $?' endings "$here/main.py" "$@"
exit $status
