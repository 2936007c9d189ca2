# shellcheck shell=bash
# The requests that kubeapi.sh sends to both systems. The caller sets $SERVER and $TOKEN, and puts the CA's certificate in
# $work/tls.crt. Each figure becomes a file in $RESULTS.

kube() {
    curl --silent --show-error --fail --http1.1 --noproxy '*' --cacert "${work:?}/tls.crt" --max-time "$TIMEOUT" \
        --header "Authorization: Bearer $TOKEN" "$SERVER$1" "${@:2}"
}

# resident <pid…>: the sum, in kB.
resident() { ps -o rss= -p "$*" | awk '{ sum += $1 } END { print sum }'; }

# deploy <name> <replicas>
deploy() {
    kube /apis/apps/v1/namespaces/default/deployments --output /dev/null --header 'Content-Type: application/yaml' --data-binary @- <<YAML
apiVersion: apps/v1
kind: Deployment
metadata: {name: $1}
spec:
  replicas: $2
  selector: {matchLabels: {app: $1}}
  template:
    metadata: {labels: {app: $1}}
    spec:
      containers: [{name: main, image: tiny, command: [old], ports: [{containerPort: 8080}], env: [{name: MODE, value: bench}]}]
YAML
}

# measure_idle <system> <pid…>: reads the memory after the requests of a client's first commands, while its watches are open.
measure_idle() {
    local path watch watches=()
    for path in /version /api /api/v1 /apis /apis/apps/v1 /openapi/v3{,/api/v1,/apis/apps/v1}; do kube "$path" >/dev/null; done
    deploy empty 0
    for path in /api/v1/{pods,services,nodes} /apis/apps/v1/deployments; do
        kube "$path" >/dev/null
        kube "$path?watch=true&timeoutSeconds=$((IDLE + 2))" >/dev/null &
        watches+=($!)
    done
    sleep "$IDLE"
    resident "${@:2}" >"$RESULTS/$1.idle"
    for watch in "${watches[@]}"; do wait "$watch"; done
}

# time_list <name of the figures> <media type> <jq filter for the pods' phases>
time_list() {
    local round running first request=(/api/v1/namespaces/default/pods --header "Accept: $2" --write-out '%{time_total}\n')
    first=$(kube "${request[@]}" --output "$work/list")
    say "$1: the first request took $first s"
    running=$(jq "[$3 | select(. == \"Running\")] | length" "$work/list")
    ((running == PODS)) || die "$1 has $running running pods, not $PODS"
    wc -c <"$work/list" >"$RESULTS/$1.bytes"
    for ((round = 0; round < ROUNDS; round++)); do kube "${request[@]}" --output /dev/null; done | median >"$RESULTS/$1.seconds"
}

# measure_lists <system> <pid…>
measure_lists() {
    sleep 3 # The last changes are still being processed.
    time_list "$1.JSON" application/json '.items[].status.phase'
    time_list "$1.Table" 'application/json;as=Table;v=v1;g=meta.k8s.io' '.rows[].cells[2]'
    resident "${@:2}" >"$RESULTS/$1.loaded"
}

# measure_custom <system>: creates $CUSTOM custom resources over one connection, and lists them.
measure_custom() {
    local round began widgets=/apis/example.com/v1/namespaces/default/widgets
    kube /apis/apiextensions.k8s.io/v1/customresourcedefinitions --output /dev/null --header 'Content-Type: application/yaml' --data-binary @- <<YAML
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, additionalProperties: {type: string}}}}}
YAML
    await "the definition" kube "$widgets" --output /dev/null
    began=$SECONDS
    # Both servers ignore the parameter n, which makes curl repeat the request.
    kube "$widgets?n=[1-$CUSTOM]" --header 'Content-Type: application/json' --data \
        '{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"generateName": "w-", "labels": {"app": "bench"}},
          "spec": {"colour": "green", "host": "shop.example.com", "schedule": "17 2 * * *", "size": "10Gi"}}' >/dev/null
    echo $((SECONDS - began)) >"$RESULTS/$1.custom.creation"
    (($(kube "$widgets" | jq '.items | length') == CUSTOM)) || die "$1 does not have $CUSTOM custom resources"
    for ((round = 0; round < ROUNDS; round++)); do
        kube "$widgets" --output /dev/null --write-out '%{time_total}\n'
    done | median >"$RESULTS/$1.custom.seconds"
}
