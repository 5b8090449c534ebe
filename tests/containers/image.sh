# The images of the Dockerfile. A part of isolated.sh, which sets the variables.
# shellcheck shell=bash disable=SC2154
# serve IMAGE [OPTION...]: starts a server with the image's own command, and a volume that is named like the image.
serve() {
  engine run -d --name node --network host --volume "${1##*[/:]}:/data" -e CRONCLAVE_SERVER=true \
    -e CRONCLAVE_BOOTSTRAP_EXPECT=1 -e CRONCLAVE_NODE_NAME=one -e CRONCLAVE_BIND_ADDR=127.62.3.1 \
    -e CRONCLAVE_HTTP_ADDR=127.62.3.1:8080 "${@:2}" "$1" >/dev/null
  await '"one"' node_api leader
}
node_api() { curl -s -m 130 "http://127.62.3.1:8080/v1/$1" "${@:2}"; }
# run_job SETTINGS: runs a job with the executor `shell`, and prints the execution.
run_job() {
  jq -n "{name: \"a\", schedule: \"@manually\", executor: \"shell\", executor_config: {$1}}" |
    node_api jobs -d @- >/dev/null
  node_api 'jobs/a/run?wait=120s' -X POST | jq '.executions[0]'
}
# SIGTERM has to end process 1 in order.
stop_node() {
  engine stop --time 120 node >/dev/null
  holds "$(engine_api containers/node/json)" '.State.ExitCode == 0'
  engine_api containers/node -X DELETE
}

build debian docker.io/library/cronclave
serve docker.io/library/cronclave
holds "$(run_job 'shell: "true", command: "id -u; stat -c %u /data; cat /etc/ssl/certs/*"')" \
  '.success and .output == "10001\n10001\ncertificates\n"'
says --hours engine exec node cronclave rehearse --help
stop_node
serve docker.io/library/cronclave
holds "$(node_api jobs/a/executions)" 'map(.success) == [true]'
# A supervisor could not outlive process 1, so the node starts jobs itself.
holds "$(run_job 'command: "grep PPid /proc/self/status"')" '.output == "PPid:\t1\n"'
stop_node

# A release is static. Another binary needs the libraries of the base image.
build scratch localhost/cronclave:scratch
libraries=()
for path in "$dir"/base/{lib,lib64,usr/lib}; do
  [ ! -e "$path" ] || libraries+=(--volume "$path:${path#"$dir/base"}:ro")
done
serve localhost/cronclave:scratch "${libraries[@]}"
holds "$(run_job 'command: "/usr/bin/cronclave --version"')" '.success and (.output | startswith("cronclave "))'
stop_node
