# shellcheck shell=bash
# Starts etcd and kube-apiserver without rate limits, in a script that has called `isolate`.

TOKEN=bench

api() {
    curl --silent --fail --no-buffer --noproxy '*' --max-time "$TIMEOUT" --cacert "${work:?}/tls.crt" \
        --header "Authorization: Bearer $TOKEN" "https://127.0.0.1:6443$1" "${@:2}"
}

start_apiserver() {
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 \
        -keyout "$work/tls.key" -out "$work/tls.crt" 2>/dev/null
    echo "$TOKEN,bench,bench,system:masters" >"$work/tokens"
    cat >"$work/kubeconfig" <<YAML
apiVersion: v1
kind: Config
clusters: [{name: bench, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $work/tls.crt}}]
users: [{name: bench, user: {token: $TOKEN}}]
contexts: [{name: bench, context: {cluster: bench, user: bench}}]
current-context: bench
YAML
    start etcd etcd --data-dir "$work/etcd" --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
    start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
        --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 --token-auth-file "$work/tokens" \
        --tls-cert-file "$work/tls.crt" --tls-private-key-file "$work/tls.key" --service-account-issuer https://127.0.0.1:6443 \
        --service-account-key-file "$work/tls.key" --service-account-signing-key-file "$work/tls.key" \
        --disable-admission-plugins ServiceAccount,TaintNodesByCondition \
        --enable-priority-and-fairness=false --max-requests-inflight 0 --max-mutating-requests-inflight 0
    await "API server" api /readyz --output /dev/null
    await "default namespace" api /api/v1/namespaces/default --output /dev/null
}
