#!/bin/sh
# Sends thousands of requests, made from the description of the API, to three real servers. Needs
# Python, and installs schemathesis from PyPI into target/.
set -eu
cd "$(dirname "$0")/.."
binary=${CRONCLAVE:-target/debug/cronclave}
venv=$PWD/target/schemathesis
[ -x "$venv/bin/schemathesis" ] || { python3 -m venv "$venv" && "$venv/bin/pip" install -q schemathesis==4.32.5; }
dir=$(mktemp -d)
finish() { kill $servers 2>/dev/null || true; wait; rm -rf "$dir"; }
servers=
trap finish EXIT
for n in 1 2 3; do
  "$binary" agent --server --bootstrap-expect 3 --node-name "s$n" --bind-addr "127.71.0.$n" \
    --http-addr "127.71.0.$n:8080" --data-dir "$dir/s$n" \
    --retry-join 127.71.0.1 --retry-join 127.71.0.2 2>"$dir/s$n.log" &
  servers="$servers $!"
done
end=$(($(date +%s) + 60))
until "$binary" job list --addr 127.71.0.1 >"$dir/list.log" 2>&1; do
  [ "$(date +%s)" -lt $end ] || { echo "api: no cluster after a minute"; tail -n 5 "$dir"/*.log; exit 1; } >&2
  sleep 0.2
done
curl -fsS -o "$dir/job" -d '{"name":"example","schedule":"@manually","executor":"shell",
  "executor_config":{"command":"true"}}' http://127.71.0.1:8080/v1/jobs
# Schemathesis leaves its caches in the working directory.
cd "$dir"
# A server keeps a request open for as long as it asks for.
printf '[parameters]\n"query.wait" = "100ms"\n' > schemathesis.toml
# One of the requests pauses the cluster, which then answers changes of jobs with 503, as Dkron does.
cat > hooks.py <<'END'
import schemathesis

@schemathesis.check
def no_server_error_but_paused(context, response, case):
    is_paused = response.status_code == 503 and response.json()["code"] == "paused"
    assert response.status_code < 500 or is_paused, "server error"
END
export SCHEMATHESIS_HOOKS=hooks
# What stops a server or never ends is left out. One of the requests creates a token, after which all need one.
# Several workers would parse Python code in several threads, which fails in Python 3.11.
"$venv/bin/schemathesis" run http://127.71.0.1:8080/v1/openapi.json --url http://127.71.0.1:8080 \
  --header "Authorization: Bearer $(cat s1/local-token)" \
  --workers 1 --max-examples "${EXAMPLES:-25}" --max-time "${SECONDS_MAX:-150}" --seed 1 --no-shrink \
  --request-timeout 40 --continue-on-failure \
  --checks no_server_error_but_paused,status_code_conformance,content_type_conformance \
  --checks response_schema_conformance,response_headers_conformance \
  --exclude-path /v1/leave --exclude-path /v1/events --exclude-path-regex 'remove$'
