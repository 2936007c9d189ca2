#!/usr/bin/env bash
# kubernetes.sh [<pods> [<nodes>]]: how many pods Kubernetes' control plane places and stores per second, with its rate limits lifted.
# The time runs from the creation of a ReplicaSet until every pod has a node. The nodes are only records, without kubelets.
#
# Needs root, and etcd and the control plane on the PATH. conda-forge has them as etcd and kubernetes-server.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/common.sh"
# shellcheck source=bench/kubeapi/apiserver.sh
source "$(dirname "$0")/kubeapi/apiserver.sh"
skip_without Kubernetes etcd kube-apiserver kube-controller-manager kube-scheduler
isolate "$@"

PODS=${1:-3000} NODES=${2:-100} QPS=100000

create() { api "$1" --show-error --output /dev/null --header 'Content-Type: application/yaml' --data-binary @-; }

start_control_plane() {
    start_apiserver
    local client=(--kubeconfig "$work/kubeconfig" --leader-elect=false --secure-port 0 --kube-api-qps "$QPS" --kube-api-burst "$QPS")
    start controllers kube-controller-manager "${client[@]}" --controllers replicaset
    start scheduler kube-scheduler "${client[@]}"
}

add_node() {
    create /api/v1/nodes <<YAML
apiVersion: v1
kind: Node
metadata: {name: $1, labels: {kubernetes.io/hostname: $1}}
status:
  capacity: {cpu: "64", memory: 256Gi, pods: "500"}
  conditions: [{type: Ready, status: "True"}]
YAML
}

# place <name> <pods>: returns when a watch has shown every pod with a node.
place() {
    create /apis/apps/v1/namespaces/default/replicasets <<YAML
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: $1}
spec:
  replicas: $2
  selector: {matchLabels: {job: $1}}
  template:
    metadata: {labels: {job: $1}}
    spec: {containers: [{name: main, image: tiny}]}
YAML
    await "placed pods" watch_pods "$@"
}
# The API server ends a watch that falls behind. The next one starts with the pods that are placed by then.
watch_pods() {
    local query="watch=true&resourceVersion=0&labelSelector=job%3D$1&fieldSelector=spec.nodeName%21%3D"
    (($(grep --count --max-count "$2" '^{"type":"ADDED"' <(api "/api/v1/pods?$query" 2>/dev/null)) == $2))
}

say "starting Kubernetes with $NODES nodes"
start_control_plane
for ((node = 1; node <= NODES; node++)); do add_node "n$node"; done
# One pod shows that the controller and the scheduler have started.
place first 1
began=$(now)
place bench "$PODS"
took=$(($(now) - began))
echo "kubernetes $(calc 1 "$PODS * 1e6 / $took")" >>"${FIGURES:-/dev/null}"
echo "$(kube-apiserver --version), $PODS pods on $NODES nodes: placed and stored in $((took / 1000)) ms, $((PODS * 1000000 / took)) per second"
