#!/bin/bash
# Runs the plugin of main.go as executor and processor, on a real agent whose server has no plugins.
# Installs what is missing: curl and jq from Debian, Go from conda-forge by micromamba.
set -euo pipefail
cd "$(dirname "$0")/../.."
binary=${CRONCLAVE:-target/debug/cronclave}
plugin=$PWD/target/test-plugin
if ! command -v curl >/dev/null || ! command -v jq >/dev/null; then
  as_root=$([ "$(id -u)" = 0 ] || echo sudo)
  $as_root apt-get update -q
  $as_root apt-get install -yq --no-install-recommends curl jq
fi
PATH=$PATH:$PWD/target/services/go/bin
command -v go >/dev/null || micromamba create -qy -p "$PWD/target/services/go" -c conda-forge go
go -C tests/plugins build -buildvcs=false -o "$plugin"

net=127.62.1
url=http://$net.1:8080
dir=$(mktemp -d)
server='' agent='' count=0
trap 'kill $agent $server 2>/dev/null || true; wait; rm -rf "$dir"' EXIT

fail() { echo "FAILED: $*"; tail -n 20 "$dir"/*.log | cut -c -160; exit 1; } >&2
api() { curl -s -m 90 "$url/v1/$1" "${@:2}"; }
# holds JSON CONDITION
holds() { [ "$(jq "$2" <<<"$1")" = true ] || fail "$2 in ${1:0:2000}"; count=$((count + 1)); }
# await PATH TEXT
await() {
  for _ in $(seq 300); do [[ $(api "$1") == *"$2"* ]] && return; sleep 0.2; done
  fail "no $2 in $1"
}
# job FIELDS: the fields are written as in jq.
job() { jq -n "{name: \"a\", schedule: \"@manually\", tags: {has: \"plugins\"}, $1}"; }
save() { api jobs -f -d "$(job "$1")" >/dev/null || fail "cannot save $1"; }
# check FIELDS CONDITION: the condition is about the execution.
check() { save "$1"; holds "$(api 'jobs/a/run?wait=80s' -X POST)" ".executions[0] | $2"; }
# Starts a run that does not end, and sets `execution` and `processes`.
hang() {
  save 'executor: "own", executor_config: {do: "hang"}'
  api jobs/a/run -X POST >/dev/null
  execution=jobs/a/executions/$(api jobs/a/executions | jq -r '.[0].id')
  await "$execution/output" processes
  processes=$(api "$execution/output" | sed -n 's/^processes //p')
}
have_ended() {
  for id in $processes; do
    if grep -qs '^State:.[^Z]' "/proc/$id/status"; then fail "process $id still runs"; fi
  done
  count=$((count + 1))
}
kill_agent() { kill -KILL "$agent"; wait "$agent" 2>/dev/null || true; }
start_agent() {
  TMPDIR=$dir/tmp CRONCLAVE_SECRET_KEY=hunter2 "$binary" agent --config "$dir/dkron.yml" \
    --node-name worker --bind-addr $net.2 --data-dir "$dir/agent" --retry-join $net.1 \
    --retry-interval 1s 2>>"$dir/agent.log" &
  agent=$!
}

mkdir "$dir/plugins" "$dir/tmp"
echo 'tags: {has: plugins}' >"$dir/dkron.yml"
for name in executor-own processor-own; do ln -s "$plugin" "$dir/plugins/dkron-$name"; done
"$binary" agent --server --bootstrap-expect 1 --node-name server --bind-addr $net.1 \
  --http-addr $net.1:8080 --data-dir "$dir/server" 2>"$dir/server.log" &
server=$!
await leader Name
start_agent
await members executor-own,processor-own

# Executors
own='executor: "own", executor_config:'
check "$own {to: \"b\"}" '.success and .output == "a to b"'
check "$own {do: \"fail\", to: \"\${secret:key}\"}" \
  '.reason == "no route to ***" and .output == "no route to ***\nso far"'
check "$own {do: \"error\"}" '.outcome == "failed" and (.reason | endswith("desc = broken"))'
check "$own {do: \"crash\"}" \
  '(.reason | endswith("exit code 2")) and (.output | startswith("working\npanic: out of cheese"))'
check "$own {do: \"much\"}" '.success and .output_truncated and (.output | endswith("xend"))'
check "$own {do: \"too-much\"}" '.reason | contains("too large")'
check "$own {do: \"repeat\"}, processors: {files: {log_dir: \"$dir/out\"}}" '.output | contains("/out/")'
[[ $(curl -s "$url/jobs/a/edit") == *'<option value="own">'* ]] || fail "the form lacks the plugin"

# A plugin is imported only when a node has it, and is found without a restart.
holds "$(api jobs -d "$(job 'executor: "old"')")" '.error | contains("dkron-executor-old")'
ln -s "$plugin" "$dir/plugins/dkron-executor-old"
kill -HUP "$agent"
await members executor-old
check 'executor: "old", executor_config: {to: "c"}' '.success and .output == "a to c"'
echo "[$(job 'name: "b", executor: "old", status: "failed"'), $(job 'name: "c", executor: "none"')]" >"$dir/jobs.json"
"$binary" import dkron "$dir/jobs.json" --apply --addr $url >"$dir/import.log" 2>&1 || true
holds "$(api jobs)" 'map([.name, .status]) == [["a", "success"], ["b", "failed"]]'
holds "$(cat "$dir"/out/*.log | jq -Rs .)" '. == "working\ndone\n"'

# Processors
after() { echo "executor: \"shell\", executor_config: {command: \"$1\"}, processors: {own: {do: \"$2\"}}"; }
check "$(after true show)" '.output == "a worker 1 true map[do:show reporting_node:worker]\n"'
check "$(after 'seq -f line%g 40000' upper)" '.success and (.output | endswith("LINE40000\n"))'
check "$(after true invert)" '.reason == "the processor own reported a failure"'
check "$(after false invert)" '.success and .output == "exit status 1\n"'
check "$(after 'echo kept' crash)" '.success and .output == "kept\n"'

# A plugin survives a crash of its agent. It ends with all that it has started when it is cancelled, and after its
# supervisor was killed too.
hang
kill_agent
start_agent
await "$execution/output" processes
for id in $processes; do [ -e "/proc/$id" ] || fail "process $id has ended with its agent"; done
api "$execution/cancel" -X POST >/dev/null
await "$execution" '"outcome":"cancelled"'
have_ended
[ -z "$(ls "$dir/tmp")" ] || fail "sockets are left"
grep -q 'out of paper' "$dir/agent.log" || fail "the log lacks the crash of the processor"
hang
kill_agent
# An earlier supervisor may exit at this moment.
for key in "$dir"/agent/supervisors/*.key; do kill -KILL "$(jq .process.id "$key")" || true; done
start_agent
await "$execution" 'remaining processes were ended'
have_ended
echo "$count checks passed"
