# The executor `docker` of a real agent. A part of isolated.sh, which sets the variables.
# shellcheck shell=bash disable=SC2154,SC2016
api() { curl -s -m 130 "http://127.62.2.1:8080/v1/$1" "${@:2}"; }
# save SETTINGS [OPTIONS]: the settings of the executor and the options of the job are written as in jq.
save() {
  jq -n "{name: \"a\", schedule: \"@manually\", tags: {has: \"engine\"}, executor: \"docker\", ${2:-}
    executor_config: {image: \"$base\", $1}}" | api jobs -f -d @- >/dev/null || fail "cannot save $1"
}
# script TEXT: the setting `command` for a shell script without single quotes.
script() { jq -rn --arg text "sh -c '$1'" '"command: \($text | tojson)"'; }
# check SETTINGS CONDITION: the condition is about the execution.
check() { save "$1"; holds "$(api 'jobs/a/run?wait=120s' -X POST)" ".executions[0] | $2"; }
# start SETTINGS [OPTIONS]: starts a run, waits until it prints `ready`, and sets `execution`.
start() {
  save "$@"
  api jobs/a/run -X POST >/dev/null
  execution=jobs/a/executions/$(api jobs/a/executions | jq -r '.[0].id')
  await ready api "$execution/output"
}
# ends CONDITION: waits for the end of that execution.
ends() { await true has_ended; holds "$(api "$execution")" "$1"; }
has_ended() { api "$execution" | jq '.outcome | IN("succeeded", "failed", "cancelled", "lost")'; }
containers() { holds "$(engine_api 'containers/json?all=true')" "$1"; }
start_agent() {
  CRONCLAVE_SECRET_KEY=hunter2 "$binary" agent --node-name worker --tag has=engine --bind-addr 127.62.2.2 \
    --data-dir "$dir/agent" --retry-join 127.62.2.1 --retry-interval 1s "$@" 2>>"$dir/agent.log" &
  agent=$!
}

"$binary" agent --server --bootstrap-expect 1 --node-name server --bind-addr 127.62.2.1 \
  --http-addr 127.62.2.1:8080 --data-dir "$dir/server" 2>"$dir/server.log" &
server=$!
# The password is hunter2.
echo 'ada:$2b$04$CVbV2P54BY3IZRrcwMeHHOEOdC6MWaZA33aIqC6jF0UAb8Kqhdc12' >"$dir/htpasswd"
cat >"$dir/registry.yml" <<CONF
version: 0.1
storage: {filesystem: {rootdirectory: $dir/registry}}
http: {addr: "$registry"}
auth: {htpasswd: {realm: test, path: $dir/htpasswd}}
CONF
docker-registry serve "$dir/registry.yml" >"$dir/registry.out" 2>&1 &
registry_pid=$!
await Name api leader
start_agent
await worker api members

# These end while the engine creates the container. The count of containers below would find one that is left.
for limit in 5ms 20ms; do
  check "command: \"sleep 600\", kill_grace: \"1s\", timeout: \"$limit\"" ".reason == \"timeout after $limit\""
done

# Commands, output and exit codes
check 'network: "none"' '.success and .exit_code == 0 and .output == "default\n"'
check 'network: "none", command: "echo, Hello  from dkron"' '.output == "Hello  from dkron\n"'
check "network: \"none\", $(script 'echo out; echo err >&2; exit 3')" \
  '.exit_code == 3 and .reason == "exit code 3" and (.output | IN("out\nerr\n", "err\nout\n"))'
check 'network: "none", command: "printf no-newline"' '.output == "no-newline"'
check 'network: "none", command: "seq 30000"' '.success and (.output | length == 168894 and endswith("\n30000\n"))'
check 'network: "none", command: "nothing"' '.outcome == "failed" and (.reason | test("cannot start.*nothing"))'

# Settings
mkdir -m 777 "$dir/shared"
echo given >"$dir/shared/in"
check "network: \"none\", env: \"A=1 2,B=\${secret:key}\", user: \"1234:56\",
  volumes: \"$dir/shared:/rw,$dir/shared:/ro:ro\",
  $(script 'echo $A $B ${#B} $CRONCLAVE_JOB $CRONCLAVE_ATTEMPT; cp /ro/in /rw/out; touch /ro/no 2>&- || echo ro')" \
  '.success and .output == "1 2 *** 7 a 1\nro\n"'
says '1234:56 6' stat -c '%u:%g %s' "$dir/shared/out"
check "network: \"none\", volumes: \"named:/v\", $(script 'echo kept >/v/file; ls /sys/class/net')" \
  '.success and (.output | test("eth0") | not)'
check "volumes: \"named:/v\", $(script 'cat /v/file; ls /sys/class/net')" '.output | test("^kept\n.*eth0"; "s")'
check 'network: "host", command: "wget -qO- http://127.62.2.1:8080/v1/leader"' '.output | contains("server")'
check 'network: "nowhere"' '.outcome == "failed" and (.reason | contains("nowhere"))'
check "network: \"none\", cpu_limit: \"0.5\", mem_limit: \"64M\",
  $(script 'cd /sys/fs/cgroup; cat cpu.max memory.max cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes 2>&-')" \
  '.output | test("^50000( 100000)?\n67108864\n$")'
# With version 1 of cgroups, Podman does not report the cause.
check 'network: "none", mem_limit: "32M", command: "dd if=/dev/zero of=/dev/null bs=100M count=1"' \
  ".exit_code == 137 and (.reason == \"the container ran out of memory\" or \"$ENGINE\" == \"podman\")"

# Images
# make_image TEXT: the engine gets an image that prints the text.
make_image() { tar -C "$dir/base" -c bin | engine import --change "CMD [\"/bin/echo\", \"$1\"]" - "$registry/new"; }
await UNAUTHORIZED curl -s -m 60 "http://$registry/v2/"
# The engine must not find this login when the agent pulls.
export REGISTRY_AUTH_FILE=$dir/login.json DOCKER_CONFIG=$dir/login
{
  engine login -u ada --password-stdin "$registry" <<<hunter2 && make_image pulled &&
    engine push "$registry/new" && engine rmi "$registry/new"
} >"$dir/push.log" 2>&1 || fail "cannot push an image"
unset REGISTRY_AUTH_FILE DOCKER_CONFIG
private="network: \"none\", image: \"$registry/new\", username: \"ada\", password: \"\${secret:key}\""
check "$private, pull: \"never\"" '.reason | test("^cannot create the container: .*/new")'
check "$private, password: \"wrong\"" '.reason | test("^cannot pull the image .*/new: .*(auth|password)")'
check "$private, image: \"$registry/none:1\"" '.reason | test("^cannot pull the image .*/none:1: .*unknown")'
check "$private" '.success and .output == "pulled\n"'
make_image local >>"$dir/push.log" 2>&1
check "$private" '.output == "local\n"'
check "$private, pull: \"always\"" '.output == "pulled\n"'
# A parameter chooses the tag and nothing else. A map of variables keeps its commas.
engine tag "$base" "$registry/new:v2"
jq -n --arg image "$registry/new:\${param:tag}" '{name: "b", schedule: "@manually", tags: {has: "engine"},
  executor: "docker", params: {tag: {type: "text"}}, executor_config: {image: $image, network: "none"}}' |
  api jobs -f -d @- >/dev/null || fail "cannot save a job with a reference in its tag"
check_tag() { holds "$(api 'jobs/b/run?wait=120s' -d "{\"params\": {\"tag\": \"$1\"}}")" ".executions[0] | $2"; }
check_tag latest '.output == "pulled\n"'
check_tag v2 '.output == "default\n"'
check_tag 5000/other '.outcome == "failed" and (.reason | test("tag .* is not valid"))'
check "network: \"none\", env: {A: \"1,B=2\"}, $(script 'echo $A')" '.output == "1,B=2\n"'
containers 'length == 0'

# Ends
polite=$(script 'trap "echo bye; exit" TERM; echo ready; sleep 600 & wait')
start "network: \"none\", kill_grace: \"100s\", $polite"
containers 'map(.Labels["io.cronclave.job"]) == ["a"]'
api "$execution/cancel" -X POST >/dev/null
ends '.outcome == "cancelled" and .output == "ready\nbye\n"'
# As process 1, `sleep` ignores SIGTERM.
check 'network: "none", command: "sleep 600", timeout: "2s", kill_grace: "1s"' '.reason == "timeout after 2s"'
containers 'length == 0'

# The engine restarts while a container runs, which writes in the meantime.
start "network: \"none\", volumes: \"$dir/shared:/rw\",
  $(script 'echo ready; until [ -e /rw/go ]; do sleep 0.2; done; echo later; touch /rw/went
    until [ -e /rw/end ]; do sleep 0.2; done; exit 4')"
kill_engine
touch "$dir/shared/go"
await went ls "$dir/shared"
start_engine
await later api "$execution/output"
touch "$dir/shared/end"
ends '.exit_code == 4 and .output == "ready\nlater\n"'

# The agent is killed while a container runs. The next one takes it over, and starts another one beside it.
start "network: \"none\", volumes: \"$dir/shared:/rw\",
  $(script 'echo ready; until [ -e /rw/back ]; do sleep 0.2; done; echo later; exit 5')"
end "$agent"
start_agent
await 'took over a run' cat "$dir/agent.log"
check 'network: "none"' '.success'
touch "$dir/shared/back"
ends '.exit_code == 5 and .output == "ready\nlater\n"'
containers 'length == 0'

# The agent hangs. The supervisor ends a container with a lease before the cluster gives it up.
start "network: \"none\", kill_grace: \"2s\", $(script 'echo ready; exec sleep 600')" 'lease: "12s",'
kill -STOP "$agent"
ends '.outcome == "lost" and (.reason | contains("its lease has expired"))'
containers 'all(.State != "running")'
kill -CONT "$agent"
await 'lease of 12s' api "$execution"
containers 'length == 0'

# The agent is killed with its supervisor. It returns with a rule that forbids containers.
start "network: \"none\", $polite"
end "$agent"
# An earlier supervisor may exit at this moment.
for key in "$dir"/agent/supervisors/*.key; do end "$(jq .process.id "$key")" || true; done
containers 'map(.State) == ["running"]'
start_agent --allow-users nobody
ends '.outcome == "lost" and (.reason | contains("remaining processes were ended"))'
containers 'length == 0'
check 'network: "none"' '.outcome == "failed" and (.reason | contains("add docker to allow-executors"))'

end "$agent" "$server" "$registry_pid"
