#!/bin/sh
# Tests the executor `kubernetes` and the Helm chart with the API server and the controllers of Kubernetes, and a
# program that plays a node. Installs them from conda-forge. Arguments are those of cargo test.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
tools="$root/target/kubernetes"
work=$(mktemp -d)
mkdir -p "$work/outputs" "$work/account" "$work/admin"
pids= node=
stop() {
    [ -z "$node" ] || { kill "$node" && wait "$node"; } 2> /dev/null || true
    # Asked to end, the API server would wait for an etcd that has ended.
    # shellcheck disable=SC2086
    [ -z "$pids" ] || kill -9 $pids 2> /dev/null || true
    wait || true
    rm -rf "$work"
}
trap stop EXIT
trap 'exit 1' INT TERM

[ -e "$tools/bin/kube-apiserver" ] || {
    rm -rf "$tools"
    micromamba create -qy -p "$tools" -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd
} || { "$root/tests/skip.sh" kubernetes "it cannot be installed here"; exit; }
export PATH="$tools/bin:$PATH" KUBECONFIG="$work/admin.yaml" KUBECACHEDIR="$work/cache"
cd "$root"
.ci/cargo test --locked --lib --no-run "$@"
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
kube-apiserver --etcd-servers "$etcd" --bind-address 127.0.0.1 --secure-port "$(port 3)" \
    --tls-cert-file "$work/api.crt" --tls-private-key-file "$work/api.key" --cert-dir "$work" \
    --service-account-issuer "$api" --service-account-key-file "$work/accounts.key" \
    --service-account-signing-key-file "$work/accounts.key" --token-auth-file "$work/tokens" \
    --authorization-mode RBAC --service-cluster-ip-range 10.9.0.0/24 \
    --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
    --enable-admission-plugins OwnerReferencesPermissionEnforcement \
    --kubelet-preferred-address-types InternalIP > "$work/api.log" 2>&1 &
pids="$pids $!"
cat > "$work/admin.yaml" << CONF
apiVersion: v1
kind: Config
clusters: [{ name: here, cluster: { server: "$api", certificate-authority: "$work/api.crt" } }]
users: [{ name: admin, user: { token: "$admin" } }]
contexts: [{ name: here, context: { cluster: here, user: admin } }]
current-context: here
CONF
chmod 600 "$work/admin.yaml"
# await COMMAND...: repeats a command until it succeeds.
await() {
    for _ in $(seq 120); do
        "$@" > "$work/await.log" 2>&1 && return
        sleep 1
    done
    tail -n 20 "$work"/*.log
    exit 1
}
await kubectl get --raw /readyz
kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false \
    --controllers garbagecollector,job,serviceaccount,statefulset,deployment,replicaset > "$work/controllers.log" 2>&1 &
pids="$pids $!"
python3 "$here/kubelet.py" "$api" "$admin" "$(port 4)" "$work" > "$work/kubelet.log" 2>&1 &
node=$!
for namespace in jobs only-pods restricted; do
    kubectl create namespace "$namespace"
    await kubectl -n "$namespace" get serviceaccount default
done
tests/chart.sh
helm package packaging/helm --destination "$work" > /dev/null
has_all_pods() {
    kubectl -n "$1" get events --field-selector reason=FailedCreate
    [ "$(kubectl -n "$1" get pods -l app.kubernetes.io/instance=cron -o name | wc -l)" = 5 ]
}
# The strictest pod security level rejects a plain pod, and admits those of the example in the chart's README.
kubectl label namespace restricted pod-security.kubernetes.io/enforce=restricted
rejects_plain_pod() { kubectl -n restricted run plain --image none --dry-run=server 2>&1 | grep 'violates PodSecurity'; }
await rejects_plain_pod
sed -n '/^```yaml/,/^```$/{/^```/!p}' packaging/helm/README.md |
    helm install cron "$work"/cronclave-*.tgz --namespace restricted -f - > /dev/null
await has_all_pods restricted
helm uninstall cron --namespace restricted > /dev/null
# The account and its permissions come from the chart. In the other namespace it may create no Secrets.
helm install cron "$work"/cronclave-*.tgz --namespace jobs \
    --set runPods=true --set agents.replicas=2 --set encryptSecret=key --set settings.misfire-grace=10m > /dev/null
kubectl -n only-pods create role cron --verb create,get,list,delete --resource pods,pods/log
kubectl -n only-pods create rolebinding cron --role cron --serviceaccount jobs:cron
await has_all_pods jobs
kubectl -n jobs create token cron --duration 2h --bound-object-kind Pod --bound-object-name cron-0 > "$work/account/token"
echo "$admin" > "$work/admin/token"
printf jobs > "$work/account/namespace"
cp "$work/api.crt" "$work/account/ca.crt"
cp "$work/api.crt" "$work/admin/ca.crt"
export CRONCLAVE_TEST_KUBERNETES="$api $work/account"
if [ -n "${HOLD:-}" ]; then
    echo "$CRONCLAVE_TEST_KUBERNETES"
    sleep "$HOLD"
    exit
fi
# They share a namespace, and each agent deletes what it takes for its own.
.ci/cargo test --locked --lib "$@" -- --include-ignored --test-threads 1 tests::pod:: || { tail -n 20 "$work"/*.log; exit 1; }
