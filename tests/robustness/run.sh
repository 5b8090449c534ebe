#!/bin/sh
# Real servers under faults, judged by the checkers of the simulator: docs/internals/reliability.md.
# `run.sh --help` lists the options. CRONCLAVE and CRONCLAVE_SIM name the programs.
# `run.sh leases` tests instead that jobs with a lease never overlap.
#
# Everything runs in namespaces of its own for network, mounts and processes. So no packet leaves
# them, and no process or mount is left, however the run ends.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
built=${CARGO_TARGET_DIR:-$here/../../target}/debug
export CRONCLAVE="${CRONCLAVE:-$built/cronclave}"
export CRONCLAVE_SIM="${CRONCLAVE_SIM:-$built/cronclave-sim}"
export PATH="$PATH:/usr/sbin:/sbin" PYTHONPATH="$here/../support"

# With ROBUSTNESS_MAY_SKIP=1, tests/skip.sh decides whether a system that cannot run the suite is a failure.
not_run() {
  [ "${ROBUSTNESS_MAY_SKIP:-}" != 1 ] || exec "$here/../skip.sh" robustness "$1"
  echo "robustness: NOT RUN: $1" >&2
  exit 2
}

user=
[ "$(id -u)" = 0 ] || user=--map-root-user
own="unshare $user --net --mount --pid --mount-proc --kill-child"
refusal=$($own true 2>&1) ||
  not_run "this system does not allow namespaces ($refusal). Run it as root, or in a privileged container"
refusal=$( (: <>/dev/net/tun) 2>&1) ||
  not_run "the network between the nodes needs /dev/net/tun ($refusal)"

missing=
command -v python3 >/dev/null || missing="$missing python3"
command -v ip >/dev/null || missing="$missing iproute2"
command -v mkfs.ext4 >/dev/null || missing="$missing e2fsprogs"
has_library() { find /usr/lib /usr/lib64 -maxdepth 3 -name "$1" 2>/dev/null | grep -q .; }
has_library libfaketimeMT.so.1 || missing="$missing libfaketime"
case "$*" in *no-syncs*) has_library 'libeatmydata.so*' || missing="$missing libeatmydata1" ;; esac
if [ -n "$missing" ]; then
  if [ -n "$user" ] || ! command -v apt-get >/dev/null; then
    not_run "install these packages (the names are Debian's):$missing"
  fi
  apt-get update -q
  # shellcheck disable=SC2086
  apt-get install -qy --no-install-recommends $missing
fi

script=main
[ "${1:-}" != leases ] || { script=$1; shift; }
# The shell is process 1 in there, and collects the processes that killed nodes leave behind.
# shellcheck disable=SC2016
exec $own sh -c 'python3 -Bu "$@"; exit $?' robustness "$here/$script.py" "$@"
