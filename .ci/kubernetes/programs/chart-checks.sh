# shellcheck shell=bash
# What the script `charts` checks after it has installed a chart. Each function is named after its chart.
: "${here:?}"

# check_webhook <namespace> <API version> <kind> <spec>: checks that a chart's webhook decides on new objects of a kind.
check_webhook() {
    for name in denied allowed; do
        printf 'apiVersion: %s\nkind: %s\nmetadata: {name: %s}\nspec: %s\n' "$2" "$3" "$name" "$4" >"${work:?}/$name.yaml"
    done
    await "the webhook denies one $3" 'the stand-in denies it' kubectl -n "$1" create -f "$work/denied.yaml"
    kubectl -n "$1" create -f "$work/allowed.yaml"
    kubectl -n "$1" delete -f "$work/allowed.yaml"
}

check_argo-cd() { kubectl -n argo-cd exec deployment/argo-cd-argocd-redis -- sh -c 'env | grep -q ^REDIS_PASSWORD=.'; }
check_cert-manager() { check_webhook cert-manager cert-manager.io/v1 Issuer '{selfSigned: {}}'; }
check_external-secrets() { check_webhook external-secrets external-secrets.io/v1 SecretStore '{provider: {fake: {data: []}}}'; }
check_jenkins() { await "the init container finds its settings" '1 ConfigMaps' kubectl -n jenkins logs jenkins-0 -c config-reload-init; }
check_kube-prometheus-stack() { check_webhook kube-prometheus-stack monitoring.coreos.com/v1 PrometheusRule '{groups: []}'; }

check_ingress-nginx() {
    check_webhook ingress-nginx networking.k8s.io/v1 Ingress '{ingressClassName: nginx, defaultBackend: {service: {name: a, port: {number: 80}}}}'
}

# start_shop <project>: starts an application in the namespace `shop`, and lets another project connect to it.
start_shop() {
    kubectl create namespace shop
    roost project set shop --allow-from "$1"
    kubectl -n shop apply -f "$here/shop.yaml"
}

# fetch <scheme> <host> <flag>...: requests a page from the server's own address.
fetch() { outside curl --silent --show-error --max-time 5 --connect-to ::10.200.0.1: "${@:3}" "$1://$2/page"; }
count_backends() { for _ in 1 2 3 4; do fetch http ingress.example; done | sort -u | grep -c stand_in; }

check_traefik() {
    start_shop traefik
    openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/key" -out "$work/crt" -subj /CN=tls.example \
        -addext subjectAltName=DNS:tls.example 2>/dev/null
    kubectl -n shop create secret tls web --key "$work/key" --cert "$work/crt"
    kubectl -n shop create ingress web --class traefik --rule 'ingress.example/*=web:80'
    kubectl -n shop create ingress tls --rule 'tls.example/*=web:80,tls=web'
    kubectl -n shop apply -f "$here/routes.yaml"
    await "Traefik serves an Ingress" '"/page"' fetch http ingress.example
    await "it serves one of the default class with TLS" '"/page"' fetch https tls.example --cacert "$work/crt"
    await "it writes the Ingress's status" 10.200.0.1 kubectl -n shop get ingress web
    await "it serves an IngressRoute with a Middleware" '"/added/page"' fetch http route.example
    kubectl -n shop scale deployment web --replicas 2
    await "it finds a new pod" '^2$' count_backends
    kubectl -n shop delete ingressroute web
    await "it drops a deleted route" 404 fetch http route.example
}

prometheus_api() { kubectl get --raw "/api/v1/namespaces/prometheus/services/prometheus-server:80/proxy/api/v1/$1"; }
targets() { prometheus_api targets | jq -r '.data.activeTargets[] | [.scrapePool, .labels.namespace, .health, .scrapeUrl, .lastError] | join(" ")'; }
count_targets() { targets | grep -c "$1"; }

check_prometheus() {
    start_shop prometheus
    await "Prometheus discovers a pod" '^1$' count_targets 'kubernetes-pods shop'
    kubectl -n shop scale deployment web --replicas 2
    await "it scrapes that pod and a new one" '^2$' count_targets 'kubernetes-pods shop up'
    await "it scrapes the endpoints of a Service" '^2$' count_targets 'kubernetes-service-endpoints shop up'
    await "it scrapes a Service" 'prometheus-pushgateway +up' targets
    await "it scrapes the node exporter" 'up http://10.200.0.1:9100' targets
    await "it discovers the node" kubernetes-nodes targets
    await "it discovers the Alertmanager" '"activeAlertmanagers":\[\{' prometheus_api alertmanagers
    targets
    kubectl -n shop delete deployment web
    await "it drops deleted pods" '^0$' count_targets ' shop '
}
