#!/bin/sh
# Runs a command with the clock three years ahead, to find tests that expire: `tests/future/run.sh COMMAND...`.
#
# YEARS sets another number. With TZDATA=new the machine also seems to have the time zone rules of that year. Only the
# command sees these changes, in mounts of its own. Needs root and a C compiler.
set -eu
here=$(dirname "$0")
if [ "${1:?give a command}" != --inside ]; then
    unshare --mount true 2> /dev/null || exec "$here/../skip.sh" future "it needs root and mount namespaces"
    dir=$(mktemp -d)
    trap 'rmdir "$dir"' EXIT
    unshare --mount "$0" --inside "$dir" "$@"
    exit
fi
dir=$2
shift 2
mount -t tmpfs -o mode=755 tmpfs "$dir"
mkdir -m 755 "$dir/etc"
ahead=$((${YEARS:-3} * 366 * 86400))
cc -shared -fPIC -O -DAHEAD=$ahead -o "$dir/etc/clock.so" "$here/clock.c"
wanted=$(($(date +%s) + ahead))
# Tests clear the environment of what they start, and LD_PRELOAD with it. In containers the two files are mounts.
cp /etc/hosts /etc/resolv.conf "$dir/etc"
echo /etc/clock.so > "$dir/etc/ld.so.preload"
mount -t overlay -o "lowerdir=$dir/etc:/etc" overlay /etc
[ "$(env -i date +%s)" -ge $wanted ] || { echo "future: the clock has not moved" >&2; exit 1; }
if [ "${TZDATA:-}" = new ]; then
    # Other zones get the built-in rules.
    cp /usr/share/zoneinfo/UTC "$dir"
    mount -t tmpfs -o mode=755 tmpfs /usr/share/zoneinfo
    cp "$dir/UTC" /usr/share/zoneinfo
    date +%Yc > /usr/share/zoneinfo/+VERSION
fi
exec "$@"
