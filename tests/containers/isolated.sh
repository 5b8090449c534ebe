#!/bin/bash
# Starts a container engine and runs parts of the test: `isolated.sh BINARY DIR PART...`. run.sh calls it in new
# namespaces, so all ports and mounts here are private. Exits with 77 if the machine cannot start a container.
set -euo pipefail
[ $$ = 1 ] || { echo "isolated.sh needs its own namespaces: call tests/containers/run.sh" >&2; exit 2; }
binary=$1 dir=$2 count=0
shift 2
export HOME=$dir TMPDIR=$dir/tmp DOCKER_HOST=unix://$dir/engine.sock
export CONTAINERS_CONF=$dir/containers.conf CONTAINERS_STORAGE_CONF=$dir/storage.conf
export CONTAINERS_REGISTRIES_CONF=$dir/registries.conf

fail() { echo "FAILED: $*"; tail -n 20 "$dir"/*.log | cut -c -200; exit 1; } >&2
# holds JSON CONDITION
holds() { [ "$(jq "$2" <<<"$1")" = true ] || fail "$2 in ${1:0:2000}"; count=$((count + 1)); }
# await TEXT COMMAND...: repeats the command until it prints the text.
await() {
  local said end=$((SECONDS + 120))
  while [ $SECONDS -lt $end ]; do
    said=$("${@:2}" 2>&1) || true
    if [[ $said == *"$1"* ]]; then count=$((count + 1)); return; fi
    sleep 0.25
  done
  fail "no $1 from ${*:2}: ${said:0:2000}"
}
# says TEXT COMMAND...: the command has to succeed and to print the text.
says() {
  local said
  said=$("${@:2}" 2>&1) || fail "${*:2}: ${said:0:2000}"
  [[ $said == *"$1"* ]] || fail "no $1 from ${*:2}: ${said:0:2000}"
  count=$((count + 1))
}
# engine ARGUMENT...: the engine's command line. engine_api PATH: its API, which takes less processor time.
engine() { timeout 300 "$ENGINE" "$@"; }
engine_api() { curl -s -m 60 --unix-socket "$dir/engine.sock" "http://engine/$1" "${@:2}"; }
start_engine() {
  if [ "$ENGINE" = docker ]; then
    dockerd --host "$DOCKER_HOST" --config-file "$dir/docker.json" >>"$dir/engine.log" 2>&1 &
  else
    # A container that runs out of memory leaves a file in the engine's working directory.
    env -C "$dir" podman system service --time 0 "$DOCKER_HOST" 2>>"$dir/engine.log" &
  fi
  engine_pid=$!
  await OK engine_api _ping
}
# end PID...: kills these processes of the test.
end() { kill -KILL "$@"; wait "$@" 2>/dev/null || true; }
kill_engine() { end "$engine_pid"; }
# The cgroups of containers would outlive the namespaces.
finish() {
  for id in $(engine ps -aq); do engine kill "$id" || true; engine rm -f "$id" || true; done
} >/dev/null 2>&1

# Whatever its settings are, an engine writes to /run, /dev/shm and /var/lib, and Docker to /opt.
overlay() {
  mkdir -p "$dir"/{upper,work}"$1" &&
    mount -t overlay -o "lowerdir=$1,upperdir=$dir/upper$1,workdir=$dir/work$1" overlay "$1"
}
isolate() {
  for path in "$dir" /run /dev/shm; do mount -t tmpfs -o size=2g,mode=755 tmpfs "$path" || return; done
  [ "$ENGINE" != docker ] || overlay /opt || return
  mkdir "$dir"/{tmp,networks} && overlay /var/lib && ip link set lo up
}
isolate || exit 77
trap finish EXIT
trap 'exit 1' INT TERM
cat >"$CONTAINERS_CONF" <<CONF
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "$dir/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
CONF
cat >"$CONTAINERS_STORAGE_CONF" <<CONF
[storage]
driver = "overlay"
graphroot = "$dir/storage"
runroot = "/run/storage"
CONF
registry=127.0.0.1:5000
cat >"$CONTAINERS_REGISTRIES_CONF" <<CONF
[[registry]]
location = "$registry"
insecure = true
CONF
cat >"$dir/docker.json" <<CONF
{"data-root": "$dir/storage", "live-restore": true, "deprecated-key-path": "$dir/key.json"}
CONF
# build TARGET TAG: builds a target of the Dockerfile from the binary, laid out as its stage `compile` does.
build() {
  local files=$dir/files arch
  if [ ! -e "$files" ]; then
    arch=$(engine version --format '{{.OsArch}}')
    mkdir -p "$files/data" "$files/${arch#*/}"
    echo certificates >"$files/ca-certificates.crt"
    for name in '' -rehearse; do objcopy --strip-all "$binary$name" "$files/${arch#*/}/cronclave$name"; done
  fi
  engine image exists "$2" ||
    engine build --pull=never --layers=false --build-context "files=$files" --target "$1" --tag "$2" . \
      >"$dir/build.log" 2>&1 || fail "cannot build the target $1"
}
start_engine

# The base image has BusyBox, and the libraries of the binary if it is not static.
base=docker.io/library/debian:stable-slim
mkdir -p "$dir"/base/{bin,etc,tmp}
chmod 1777 "$dir/base/tmp"
cp /bin/busybox "$dir/base/bin"
chroot "$dir/base" /bin/busybox --install -s /bin
echo 'root:x:0:0::/:/bin/sh' >"$dir/base/etc/passwd"
{ ldd "$binary" || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp --parents -t "$dir/base"
tar -C "$dir/base" -c . | engine import --change 'CMD ["/bin/echo", "default"]' - $base >"$dir/import.log" 2>&1 ||
  fail "cannot import the base image"
engine run --rm $base true || exit 77

for part in "$@"; do
  begin=$SECONDS count=0
  # shellcheck source=/dev/null
  source "tests/containers/$part.sh"
  echo "$part: $count checks passed in $((SECONDS - begin)) s"
done
