#!/usr/bin/env bash
# What a container's start costs on a server with 500 networks in use, beside the same server with the same containers and one network.
# Prints milliseconds from `roost run -d` being typed until the container's program runs, and until the command returns.
#
# ROOST=<path> uses that binary. ROUNDS: starts for each figure. NETWORKS: how many. Needs root and the packages of packages.txt.
set -euo pipefail

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-21} NETWORKS=${NETWORKS:-500}
EACH=7 # networks that one container can join
SANDBOX=starts$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-starts.XXXXXX)

clean_up() {
    local code=$?
    trap - EXIT
    # What runs inside ends with it.
    "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1 || true
    wait 2>/dev/null || true
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

quiet() { "$ROOST" "$@" >"$work/said" 2>&1 || { cat "$work/said" >&2 && return 1; }; }
spread() { sort -n | awk '{ v[NR] = $1 / 1000 } END { printf "%8.1f %8.1f", v[int((NR + 1) / 2)], v[int(NR * 0.9 + 0.5)] }'; }

# One line: its name, and the network that containers are started in. The program prints the time first.
measure() {
    local round typed
    rm -f "$work/runs" "$work/returns"
    for ((round = 0; round < ROUNDS; round++)); do
        typed=${EPOCHREALTIME/[.,]/}
        quiet run -d --name probe --network "$2" tiny busybox sh -c 'echo $EPOCHREALTIME; exec busybox sleep 600'
        echo $((${EPOCHREALTIME/[.,]/} - typed)) >>"$work/returns"
        sleep 0.1
        echo $(($("$ROOST" logs probe | tr -d .) - typed)) >>"$work/runs"
        quiet rm -f probe
        sleep 0.1
    done
    printf '%-36s %s   %s\n' "$1" "$(spread <"$work/runs")" "$(spread <"$work/returns")"
}

measure_all() {
    sleep 3
    measure "$1: in the first" default
    measure "$1: in one in use" n0
    measure "$1: first in its own" unused
}

quiet sandbox up --name "$SANDBOX" --servers 1
mkdir "$work/bin"
cp "$(command -v busybox)" "$work/bin"
tar --directory "$work" --create --file "$work/tiny.tar" bin
quiet image import "$work/tiny.tar" tiny
quiet network add unused
quiet network add n0
for ((n = 0; n < NETWORKS; n += EACH)); do
    quiet run -d --name "holder$((n / EACH))" tiny busybox sleep 86400
done
quiet network join n0 holder0
printf '%-36s %8s %8s   %8s %8s\n' 'ms: median, 90th percentile' runs '' returns ''
measure_all "1 network"
for ((n = 1; n < NETWORKS; n++)); do
    quiet network add "n$n"
done
for ((n = 1; n < NETWORKS; n++)); do
    quiet network join "n$n" "holder$((n / EACH))"
done
measure_all "$NETWORKS networks"
echo "Load of this machine: $(cut -d' ' -f1-3 /proc/loadavg)"
