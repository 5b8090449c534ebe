#!/bin/sh
# Three servers on IPv6 lose files, hang and change their addresses, under load: docs/internals/reliability.md.
# CRONCLAVE names the program, and CRONCLAVE_UPGRADE_FROM an older one with which the cluster begins.
# Everything runs in namespaces of its own, so no packet leaves and no process is left.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
export CRONCLAVE="${CRONCLAVE:-${CARGO_TARGET_DIR:-$here/../../target}/debug/cronclave}"
export PATH="$PATH:/usr/sbin:/sbin" PYTHONPATH="$here/../support"
not_run() { exec "$here/../skip.sh" half-broken "$1"; }

[ "$(id -u)" = 0 ] || not_run "it needs root"
command -v ip > /dev/null || { apt-get update -q && apt-get install -qy iproute2; } || not_run "install iproute2"
own="unshare --net --mount --pid --mount-proc --kill-child"
refusal=$($own sh -c 'ip link add name v0 type veth peer name v1 && ip address add fd00::1/64 dev v0' 2>&1) ||
    not_run "this system does not allow namespaces with IPv6 ($refusal)"

# shellcheck disable=SC2016
exec $own sh -c 'mount -t tmpfs none /run && timeout 900 python3 -Bu "$@"; exit $?' half-broken "$here/main.py"
