#!/bin/sh
# Tries the executor `kubernetes` and the chart for Helm with the API server of Kubernetes, which is built here,
# and a program that plays its machines. Needs Go, which fetches version 1.27, and installs etcd from Debian.
# Takes some ten minutes for the first time. Arguments are those of cargo test.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
tools="$root/target/kubernetes"
work=$(mktemp -d)
mkdir -p "$tools" "$work/outputs" "$work/account"
pids=
stop() {
    # Asked to end, the API server would wait for an etcd that has ended.
    # shellcheck disable=SC2086
    [ -z "$pids" ] || kill -9 $pids 2> /dev/null || true
    wait || true
    rm -rf "$work"
}
trap stop EXIT
trap 'exit 1' INT TERM

command -v etcd > /dev/null || {
    as_root=$([ "$(id -u)" = 0 ] || echo sudo)
    $as_root apt-get update -q
    $as_root env RUNLEVEL=1 apt-get install -yq --no-install-recommends etcd-server
}
export GOTOOLCHAIN=go1.27.3
if [ ! -e "$tools/kube-apiserver" ]; then
    cp -r "$here/apiserver/." "$tools/source"
    (cd "$tools/source" && export GOFLAGS=-mod=mod && go mod tidy && go build -o "$tools/kube-apiserver" .)
fi
[ -e "$tools/helm" ] || GOBIN="$tools" go install helm.sh/helm/v3/cmd/helm@v3.22.1
ports=$(python3 - << 'PY'
import socket
held = [socket.socket() for _ in range(4)]
for one in held:
    one.bind(("127.0.0.1", 0))
print(*(one.getsockname()[1] for one in held))
PY
)
port() { echo "$ports" | cut -d ' ' -f "$1"; }
etcd="http://127.0.0.1:$(port 1)" peers="http://127.0.0.1:$(port 2)" api="https://127.0.0.1:$(port 3)"
etcd --data-dir "$work/etcd" --listen-client-urls "$etcd" --advertise-client-urls "$etcd" \
    --listen-peer-urls "$peers" --initial-advertise-peer-urls "$peers" --initial-cluster "default=$peers" \
    > "$work/etcd.log" 2>&1 &
pids="$pids $!"
openssl genrsa -out "$work/accounts.key" 2048 2> /dev/null
for name in api kubelet; do
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj "/CN=$name" -addext "subjectAltName=IP:127.0.0.1" \
        -addext "basicConstraints=critical,CA:FALSE" -keyout "$work/$name.key" -out "$work/$name.crt" 2> /dev/null
done
admin=$(openssl rand -hex 16)
echo "$admin,admin,1,system:masters" > "$work/tokens"
"$tools/kube-apiserver" --etcd-servers "$etcd" --bind-address 127.0.0.1 --secure-port "$(port 3)" \
    --tls-cert-file "$work/api.crt" --tls-private-key-file "$work/api.key" --cert-dir "$work" \
    --service-account-issuer "$api" --service-account-key-file "$work/accounts.key" \
    --service-account-signing-key-file "$work/accounts.key" --token-auth-file "$work/tokens" \
    --authorization-mode RBAC --service-cluster-ip-range 10.9.0.0/24 \
    --kubelet-preferred-address-types InternalIP > "$work/api.log" 2>&1 &
pids="$pids $!"
ask() {
    curl -sSf --cacert "$work/api.crt" -H "Authorization: Bearer $admin" -H 'Content-Type: application/yaml' "$api$1" \
        ${2:+--data-binary "$2"} > "$work/answer" 2> "$work/error"
}
tries=0
until ask /readyz; do
    tries=$((tries + 1))
    [ "$tries" -lt 120 ] || { tail -n 20 "$work"/*.log; exit 1; }
    sleep 1
done
python3 "$here/kubelet.py" "$api" "$admin" "$(port 4)" "$work/outputs" > "$work/kubelet.log" 2>&1 &
pids="$pids $!"
ask /api/v1/namespaces '{ metadata: { name: jobs } }'
ask /api/v1/namespaces/jobs/serviceaccounts '{ metadata: { name: default } }'
cat > "$work/admin.yaml" << CONF
apiVersion: v1
kind: Config
clusters: [{ name: here, cluster: { server: "$api", certificate-authority: "$work/api.crt" } }]
users: [{ name: admin, user: { token: "$admin" } }]
contexts: [{ name: here, context: { cluster: here, user: admin } }]
current-context: here
CONF
chmod 600 "$work/admin.yaml"
# The account and its rights come from the chart.
"$tools/helm" install cron "$root/packaging/helm" --kubeconfig "$work/admin.yaml" --namespace jobs \
    --set runPods=true --set agents.replicas=2 --set encryptSecret=key --set settings.misfire-grace=10m > /dev/null
ask /api/v1/namespaces/jobs/serviceaccounts/cron/token '{ spec: { expirationSeconds: 7200 } }'
python3 -c 'import json, sys; print(json.load(sys.stdin)["status"]["token"])' < "$work/answer" > "$work/account/token"
printf jobs > "$work/account/namespace"
cp "$work/api.crt" "$work/account/ca.crt"
export CRONCLAVE_TEST_KUBERNETES="$api $work/account"
if [ -n "${HOLD:-}" ]; then
    echo "$CRONCLAVE_TEST_KUBERNETES"
    sleep "$HOLD"
    exit
fi
cd "$root"
# They share a namespace, and each agent deletes what it takes for its own.
cargo test --locked --tests "$@" -- --test-threads 1 tests::pod:: || { tail -n 20 "$work"/*.log; exit 1; }
