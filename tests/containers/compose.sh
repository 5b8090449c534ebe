# compose.yaml, with the commands of its comments and of the README. A part of isolated.sh, which sets the variables.
# shellcheck shell=bash disable=SC2154
compose() { timeout 300 docker-compose --project-name test -f compose.yaml -f "$dir/built.yaml" "$@" </dev/null; }
# published PORT PATH: calls the API through a published port.
published() { curl -s -m 130 -H "Authorization: Bearer $token" "http://127.0.0.1:$1/v1/$2" "${@:3}"; }

# The only change: Compose takes the image that is built here, instead of compiling the program.
echo 'services: {s1: {build: !reset null, pull_policy: never}}' >"$dir/built.yaml"
build debian docker.io/library/cronclave
CRONCLAVE_ENCRYPT=$(compose run --rm --no-deps s1 keygen 2>"$dir/compose.log") || fail "no key"
export CRONCLAVE_ENCRYPT

# Podman leaves the schedule of health checks to systemd, which does not run here.
check_health() {
  for _ in $(seq 300); do
    sleep 1
    [ ! -e "$dir/is-up" ] || return 0
    for name in s1 s2 s3; do engine_api "v4.0.0/libpod/containers/test-$name-1/healthcheck" >/dev/null; done
  done
}
check_health &
compose up -d --wait >>"$dir/compose.log" 2>&1 || fail "the servers do not become healthy"
touch "$dir/is-up"
says 'leader: s' compose exec s1 cronclave status
token=$(compose exec s1 cronclave token create ada --role admin 2>>"$dir/compose.log") || fail "no token"
await '3 of 3 servers answer' compose exec s1 cronclave status
says 401 curl -s -m 60 -o /dev/null -w '%{http_code}' http://127.0.0.1:8080/v1/jobs
says '<html' published 8080 ../jobs

# A job that is saved through one server runs on all.
published 8081 jobs -f -d '{"name": "a", "schedule": "@manually", "executor": "shell",
  "executor_config": {"command": "id -u"}}' >/dev/null || fail "cannot save a job"
outputs() {
  published "$1" 'jobs/a/run?wait=120s' -X POST | jq -c '.executions | map(.node_name + " " + .output) | sort'
}
runs_everywhere() { await '["s1 10001\n","s2 10001\n","s3 10001\n"]' outputs "$1"; }
runs_everywhere 8082

leader=$(published 8080 leader | jq -r .Name)
compose restart "$leader" >>"$dir/compose.log" 2>&1 || fail "cannot restart $leader"
await '3 of 3 servers answer' compose exec "$leader" cronclave status
runs_everywhere "808$((${leader#s} - 1))"

# New containers have other addresses, and the same volumes.
compose down >>"$dir/compose.log" 2>&1 || fail "cannot stop"
compose up -d >>"$dir/compose.log" 2>&1 || fail "cannot start again"
await '3 of 3 servers answer' compose exec s1 cronclave status
holds "$(published 8080 jobs/a/executions)" 'length >= 6'
compose kill >>"$dir/compose.log" 2>&1 || fail "cannot kill"
