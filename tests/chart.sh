#!/bin/sh
# Checks that values reach the pods of the chart as they were written. Needs helm.
set -eu
cd "$(dirname "$0")/.."
render() { printf '%s\n' "$1" | helm template cron packaging/helm -f - 2>&1; }
# has VALUES TEXT: the manifests, or the error, contain the text.
has() {
    render "$1" | grep -qF -- "$2" || { echo "chart: $1 does not give $2" >&2; exit 1; }
}
has 'settings: {history-rows: 1000000}' 'value: "1000000"'
has 'settings: {http-open: true}' 'value: "true"'
has 'settings: {misfire-grace: 10m}' 'value: "10m"'
has 'settings: {allow-users: [www-data, 1000000]}' 'value: "www-data,1000000"'
has 'settings: {tag: [a=1, b=2]}' 'value: "a=1 b=2"'
has "settings: {retry-join: ['provider=k8s label_selector=\"a=1,b=2\"', s1]}" 'b=2\",s1"'
has 'settings: {allow-commands: ["echo a,b"]}' 'has a comma outside quotes'
has 'settings: {tags: {a: 1}}' 'settings.tags is a map'
has 'agents: {replicas: 1, tags: {gpu: true, memory: 1000000, zone: a}}' 'value: "gpu=true memory=1000000 zone=a"'
has 'agents: {replicas: 1, tags: {site: New York}}' 'has a space'
has 'terminationGracePeriodSeconds: 1000000' 'terminationGracePeriodSeconds: 1000000'
has 'ipv6: true' 'value: "[::]:8080"'
has 'ipv6: false' 'value: "0.0.0.0:8080"'
has 'secure: true' 'secure needs encryptSecret'
has 'secure: false' 'scheme: HTTP }'
secure='{secure: true, encryptSecret: key, agents: {replicas: 1}}'
has "$secure" 'scheme: HTTPS }'
has "$secure" 'CRONCLAVE_RUN_JOBS, value: "false"'
has "$secure" 'name: "cron-join", key: join-token'
keys() { render "$1" | grep -c CRONCLAVE_ENCRYPT; }
[ "$(keys "$secure") $(keys '{encryptSecret: key, agents: {replicas: 1}}')" = '1 2' ] ||
    { echo "chart: agents have to get the key, except with secure" >&2; exit 1; }
echo "chart: all is well"
