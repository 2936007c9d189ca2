#!/usr/bin/env bash
# Kubernetes' part of kubeapi.sh, with the nodes and pods that Roost's part left in $RESULTS.
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=bench/common.sh
source "$here/../common.sh"
# shellcheck source=bench/kubeapi/apiserver.sh
source "$here/apiserver.sh"
# shellcheck source=bench/kubeapi/measure.sh
source "$here/measure.sh"
skip_without Kubernetes etcd kube-apiserver kube-controller-manager
isolate "$@"

SERVER=https://127.0.0.1:6443
copy() { TOKEN=$TOKEN timeout "$TIMEOUT" /usr/bin/python3 "$here/copy_objects.py" "$SERVER$1" "$work/tls.crt" <"$RESULTS/${1##*/}.json"; }

say "starting $(kube-apiserver --version)"
start_apiserver
# The nodes have no kubelets, and must not be declared lost.
start controllers kube-controller-manager --kubeconfig "$work/kubeconfig" --leader-elect=false --secure-port 0 \
    --flex-volume-plugin-dir "$work/flex" --node-monitor-grace-period 1h --node-startup-grace-period 1h
await controllers api /api/v1/namespaces/default/serviceaccounts/default --output /dev/null
copy /api/v1/nodes
measure_idle kubernetes "${started[@]}"
say "copying $PODS pods"
copy /api/v1/namespaces/default/pods
measure_lists kubernetes "${started[@]}"
measure_custom kubernetes
kill -0 "${started[controllers]}" || die "the controller manager has ended"
