#!/bin/sh
# An agent behind NAT and nginx runs jobs while the servers die in turn and its address changes: docs/guides/dial-out.md.
# CRONCLAVE names the program. Everything runs in namespaces of its own, so no packet leaves and no process is left.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
export CRONCLAVE="${CRONCLAVE:-${CARGO_TARGET_DIR:-$here/../../target}/debug/cronclave}"
export PATH="$PATH:/usr/sbin:/sbin" PYTHONPATH="$here/../support"
not_run() { exec "$here/../skip.sh" dial-out "$1"; }

[ "$(id -u)" = 0 ] || not_run "it needs root"
own="unshare --net --mount --pid --mount-proc --kill-child"
missing=
for pair in python3:python3 ip:iproute2 iptables:iptables nginx:nginx openssl:openssl tinyproxy:tinyproxy-bin; do
    command -v "${pair%:*}" > /dev/null || missing="$missing ${pair#*:}"
done
if [ -n "$missing" ]; then
    # Debian would start the servers.
    # shellcheck disable=SC2086
    apt-get update -q && RUNLEVEL=1 apt-get install -qy --no-install-recommends $missing ||
        not_run "install these packages (the names are Debian's):$missing"
fi
refusal=$($own sh -c 'ip link add name v0 type veth peer name v1 && iptables -t nat -A POSTROUTING -j MASQUERADE' 2>&1) ||
    not_run "this system does not allow namespaces with NAT ($refusal)"

# shellcheck disable=SC2016
exec $own sh -c 'mount -t tmpfs none /run && python3 -Bu "$@"; exit $?' dial-out "$here/main.py"
