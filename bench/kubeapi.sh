#!/usr/bin/env bash
# Roost's Kubernetes API beside kube-apiserver, its controller manager and etcd: the time to list PODS [10000] running pods as JSON
# and as a Table, and the resident memory without and with the pods. Times are medians of ROUNDS [7] requests without compression or
# paging. IDLE [15] is the number of seconds before idle memory is read.
# It then lists CUSTOM [10000] custom resources.
#
# Roost's pods run on hollow servers. Kubernetes then gets copies of those nodes and pods, with their status.
#
# ROOST and HOLLOW name release builds of roost and roost-hollow. Kubernetes' programs are in ROOST_KUBE_TOOLS or on the PATH. Needs
# root and the packages of packages.txt.
set -euo pipefail
bench=$(dirname "$0")
export TIMEOUT=${TIMEOUT:-180} PODS=${PODS:-10000} CUSTOM=${CUSTOM:-10000} ROUNDS=${ROUNDS:-7} IDLE=${IDLE:-15}
# shellcheck source=bench/common.sh
source "$bench/common.sh"

ROOST=$(realpath "${ROOST:-$bench/../target/x86_64-unknown-linux-gnu/release/roost}")
HOLLOW=$(realpath "${HOLLOW:-$bench/../target/release/roost-hollow}")
RESULTS=$(mktemp -d)
export ROOST HOLLOW RESULTS
trap 'jobs -p | xargs -r kill; wait; rm -rf "$RESULTS"' EXIT
trap 'exit 130' INT TERM

# report <what> <figure> <divisor> [<highest wanted ratio>]
report() {
    local ours theirs
    ours=$(<"$RESULTS/roost.$2")
    printf '%s: Roost %s' "$1" "$(calc 1 "$ours / $3")"
    if [[ -s $RESULTS/kubernetes.$2 ]]; then
        theirs=$(<"$RESULTS/kubernetes.$2")
        printf ', Kubernetes %s, ratio %s%s' "$(calc 1 "$theirs / $3")" "$(calc 2 "$ours / $theirs")" "${4:+, wanted at most $4}"
    fi
    echo
}

echo "$("$ROOST" --version), $(nproc) cores, load $(cut -d' ' -f1 /proc/loadavg) before"
# The scripts run in the background, so that a signal is handled at once.
"$bench/scale/hollow.sh" kubeapi &
wait $!
PATH=${ROOST_KUBE_TOOLS:+$ROOST_KUBE_TOOLS:}$PATH "$bench/kubeapi/peer.sh" &
wait $!

for form in JSON Table; do
    report "$form of $PODS pods, ms" "$form.seconds" 0.001 0.5
    report "$form of $PODS pods, MB" "$form.bytes" 1e6
done
report "JSON of $CUSTOM custom resources, ms" custom.seconds 0.001 1
report "Creating them, s" custom.creation 1
report "Idle memory with the API in use, MiB" idle 1024 0.2
report "Memory with $PODS pods, MiB" loaded 1024 0.2
