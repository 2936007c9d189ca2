#!/usr/bin/env bash
# The Docker Engine API: the time of `docker run --rm`, and of `docker ps` beside many running containers, with the same `docker`
# program on Roost and on dockerd. The containers of the list have no network, because dockerd takes minutes to connect that many.
#
# Roost runs in a sandbox, and Docker in namespaces without a route out. The part `dockerd` prints only that peer's times.
# ROOST=<path> names the binary. ROUNDS is the number of times that each command runs, and CONTAINERS the length of the list.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/common.sh"

ROOST=$(realpath -m "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-15} CONTAINERS=${CONTAINERS:-500}
SANDBOX=engine$$
unset DOCKER_CONTEXT

answers() { docker version >/dev/null 2>&1; }

# median_time <command…>: prints microseconds.
median_time() {
    local round began
    for ((round = 0; round < ROUNDS; round++)); do
        began=$(now)
        "$@" >/dev/null || die "$* has failed"
        echo $(($(now) - began))
    done | median
}

# measure <socket>: prints the time of each command on a line.
measure() {
    export DOCKER_HOST=unix://$1 DOCKER_CONFIG=$work/config
    await "the engine" answers
    tar -C "$(dirname "$(command -v busybox)")" -c busybox | docker import - tiny >/dev/null
    median_time docker run --rm --pull never tiny /busybox true
    say "starting $CONTAINERS containers"
    seq "$CONTAINERS" | xargs -P 4 -I{} docker run -d --pull never --network none --name c{} tiny /busybox sleep 3600 >/dev/null
    (($(docker ps -q | wc -l) == CONTAINERS)) || die "some containers do not run"
    median_time docker ps
}

skip_without "The Docker Engine API" docker
if [[ $* == dockerd ]]; then
    skip_without Docker dockerd
    export GROUP=${GROUP:-engine-docker$$}
    # shellcheck disable=SC2317 # isolate calls it
    after_isolation() { find /sys/fs/cgroup -depth -type d -path "*/$GROUP*" -delete || true; }
    isolate dockerd
    # Docker writes to these directories whatever its flags say.
    for directory in /opt /etc/docker; do mount --mkdir -t tmpfs none "$directory"; done
    start docker dockerd --host "unix://$work/docker.sock" --data-root "$work/docker" --cgroup-parent "/$GROUP" --log-level error
    measure "$work/docker.sock"
    exit
fi
work=$(mktemp -d /var/tmp/roost-engine.XXXXXX)
trap '"$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1; rm -rf "$work"' EXIT
"$0" dockerd >"$work/dockerd"
# A server has addresses for about 250 containers.
"$ROOST" sandbox up --name "$SANDBOX" --servers $((CONTAINERS / 250 + 1)) >/dev/null 2>&1
measure "/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/docker.sock" >"$work/roost"
printf '%s\n' 'docker run --rm' 'docker ps' | paste - "$work/roost" "$work/dockerd" | awk -F '\t' '{
    printf "%-16s Roost %4.0f ms%s\n", $1, $2 / 1e3, $3 ? sprintf(", dockerd %4.0f ms: %.2f times as fast", $3 / 1e3, $3 / $2) : ""
}'
