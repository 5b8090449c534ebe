#!/bin/bash
# Tests the executor `docker`, the images and compose.yaml with a real container engine, Podman.
# `tests/containers/run.sh [executor] [image] [compose]` runs only these parts. Needs root or sudo, and no registry.
# Installs what is missing: Podman and its tools from Debian, docker-compose from conda-forge by micromamba.
#
# `ENGINE=docker tests/containers/run.sh executor` starts a `dockerd` instead, which has to be installed.
set -euo pipefail
cd "$(dirname "$0")/../.."
skip() { tests/skip.sh containers "$1"; exit; }
binary=$(realpath -e "${CRONCLAVE:-target/debug/cronclave}")
[ $# -gt 0 ] || set -- executor image compose
PATH=$PATH:/usr/sbin:/sbin:$PWD/target/services/compose/bin

as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
# The engine gets its own network, mounts and process IDs. When the first process ends, the kernel removes them all.
isolated=("${as_root[@]}" unshare --net --mount --pid --fork --kill-child --mount-proc)
said=$("${isolated[@]}" true 2>&1) || skip "cannot create namespaces as root: $said"

missing=()
for want in podman:podman runc:runc /usr/lib/podman/netavark:netavark /usr/lib/podman/aardvark-dns:aardvark-dns \
  iptables:iptables ip:iproute2 docker-registry:docker-registry objcopy:binutils curl:curl jq:jq; do
  command -v "${want%:*}" >/dev/null || missing+=("${want#*:}")
done
if [ ! -x /bin/busybox ] || ldd /bin/busybox >/dev/null 2>&1; then missing+=(busybox-static); fi
if [ ${#missing[@]} -gt 0 ]; then
  command -v apt-get >/dev/null || skip "there is no apt-get to install ${missing[*]}"
  "${as_root[@]}" apt-get update -q
  "${as_root[@]}" env RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive \
    apt-get install -yq --no-install-recommends "${missing[@]}"
fi
if [[ $* == *compose* ]] && ! command -v docker-compose >/dev/null; then
  command -v micromamba >/dev/null || skip "there is neither docker-compose nor micromamba to install it"
  micromamba create -qy -p "$PWD/target/services/compose" -c conda-forge docker-compose
fi

dir=$(mktemp -d)
finish() {
  rmdir "$dir"
  # A cgroup that another engine uses cannot be removed.
  "${as_root[@]}" rmdir /sys/fs/cgroup/{,*/}{libpod_parent/conmon,libpod_parent,docker} 2>/dev/null || true
}
trap finish EXIT
status=0
"${isolated[@]}" env -i PATH="$PATH" ENGINE="${ENGINE:-podman}" \
  tests/containers/isolated.sh "$binary" "$dir" "$@" || status=$?
[ $status != 77 ] || skip "this machine cannot start a container: the error is above"
[ $status = 0 ]
