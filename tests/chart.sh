#!/bin/sh
# Checks that values reach the pods of the packaged chart as they were written. Needs helm.
set -eu
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
helm package packaging/helm --destination "$work" > /dev/null
render() { printf '%s\n' "$1" | helm template cron "$work"/cronclave-*.tgz -f - 2>&1; }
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
has 'terminationGracePeriodSeconds: 1000000' 'value: 1000000s'
has 'settings: null' 'value: 900s'
has 'ipv6: true' 'value: "[::]:8080"'
has 'ipv6: false' 'value: "0.0.0.0:8080"'
has 'secure: true' 'secure needs encryptSecret'
has 'secure: false' 'scheme: HTTP }'
secure='{secure: true, encryptSecret: key, agents: {replicas: 1}}'
has "$secure" 'scheme: HTTPS }'
has '{secure: true, encryptSecret: key}' 'livenessProbe: { httpGet: { path: /health, port: metrics }'
has 'settings: {metrics-addr: "127.0.0.1:9"}' 'livenessProbe: { httpGet: { path: /health, port: http, scheme: HTTP }'
has "$secure" 'CRONCLAVE_RUN_JOBS, value: "false"'
has "$secure" 'name: "cron-join", key: join-token'
keys() { render "$1" | grep -c CRONCLAVE_ENCRYPT; }
[ "$(keys "$secure") $(keys '{encryptSecret: key, agents: {replicas: 1}}')" = '1 2' ] ||
    { echo "chart: agents have to get the key, except with secure" >&2; exit 1; }
has 'imagePullSecrets: [registry]' '- {"name":"registry"}'
has 'seccompProfile: {type: Unconfined}' 'seccompProfile: {"type":"Unconfined"}'
# `helm upgrade --reuse-values` leaves out the defaults of newer values.
has 'seccompProfile: null' 'seccompProfile: {"type":"RuntimeDefault"}'

example=$(sed -n '/^```yaml/,/^```$/{/^```/!p}' packaging/helm/README.md)
# only_in KINDS TEXT...: with the example of the README, exactly these kinds of objects contain each text.
only_in() {
    kinds=$1
    shift
    for text; do
        found=$(render "$example" | awk -v text="$text" '/^kind:/ { kind = $2 } index($0, text) { print kind }' | sort -u | xargs)
        [ "$found" = "$kinds" ] || { echo "chart: $text is in '$found', not in '$kinds'" >&2; exit 1; }
    done
}
only_in 'Deployment StatefulSet' '{"name":"registry"}' RuntimeDefault 'mountPath: /data'
only_in StatefulSet cron-tls cron-mail 'mountPath: /run/secrets/tls' CRONCLAVE_HTTP_KEY_FILE 'scheme: HTTPS'
only_in Deployment cron-jobs 'mountPath: /run/secrets/jobs' CRONCLAVE_SECRETS_DIR
echo "chart: all is well"
