#!/usr/bin/env bash
# Deployments: the time from a one-line change until the new version serves. Roost gets a `git push`, and Swarm gets `docker build` and
# `docker service update`. Both have one server, the same Dockerfile and their default settings, and a client polls the page.
#
# Roost runs in a sandbox, and Docker in namespaces without a route out. The part `swarm` prints only that peer's times.
# ROOST=<path> names the binary. WEB_IMAGE=<archive> is an image with Nginx, which saves building one. ROUNDS is the number of changes.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/common.sh"

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5}
SANDBOX=push$$

make_source() {
    local applet
    mkdir -p "$work"/{root/bin,shop}
    cp "$(command -v busybox)" "$work/root/bin/"
    for applet in sh httpd; do ln -s busybox "$work/root/bin/$applet"; done
    tar -C "$work/root" --owner=0 --group=0 -cf "$work/tiny.tar" .
    printf '%s\n' 'FROM tiny' 'COPY index.html /www/' 'EXPOSE 8000' 'STOPSIGNAL SIGKILL' \
        'CMD ["/bin/httpd", "-f", "-p", "8000", "-h", "/www"]' >"$work/shop/Dockerfile"
}

# time_changes <system>: prints the microseconds of each change. The first version is not timed.
time_changes() {
    local round began
    for ((round = 0; round <= ROUNDS; round++)); do
        echo "$round" >"$work/shop/index.html"
        "$1_prepare"
        began=$(now)
        "$1_deploy" "$round" >>"$work/deploy.log" 2>&1 &
        await "version $round" serves "$1" "$round"
        ((round == 0)) || echo $(($(now) - began))
        wait $! || die "$1 failed: $(tail -n 5 "$work/deploy.log")"
    done
}
serves() { [[ $("$1_page" 2>/dev/null) == "$2" ]]; }

# --- Swarm -----------------------------------------------------------------------------------------------------------------

swarm() { DOCKER_CONFIG=$work/config docker --host "unix://$work/docker.sock" "$@"; }
swarm_answers() { swarm version >/dev/null 2>&1; }
swarm_prepare() { :; }
swarm_page() { curl --silent --noproxy '*' --max-time 1 http://127.0.0.1:8000/; }
swarm_deploy() {
    swarm build --quiet --tag "shop:$1" "$work/shop"
    if (($1 == 0)); then
        swarm service create --quiet --no-resolve-image --name shop --publish mode=host,target=8000,published=8000 shop:0
    else
        swarm service update --quiet --no-resolve-image --image "shop:$1" shop
    fi
}

measure_swarm() {
    local directory
    skip_without Swarm dockerd docker
    isolate swarm
    make_source
    # Docker writes to these directories whatever its flags say.
    for directory in /opt /etc/docker; do mount -t tmpfs none "$directory"; done
    start docker dockerd --host "unix://$work/docker.sock" --data-root "$work/docker" --log-level error
    await dockerd swarm_answers
    swarm swarm init --advertise-addr 127.0.0.1 >/dev/null
    swarm import "$work/tiny.tar" tiny >/dev/null
    time_changes swarm
}

# --- Roost -----------------------------------------------------------------------------------------------------------------

outside() { nsenter --net="$outside_network" "$@"; }
in_source() { git -C "$work/shop" -c user.name=bench -c user.email=bench@example.org "$@"; }
roost_prepare() { in_source add --all && in_source commit --quiet --message change; }
roost_page() { outside curl --silent --noproxy '*' --max-time 1 --header 'Host: shop.test' http://10.200.0.1/; }
roost_deploy() {
    GIT_SSL_CAINFO=$work/ca.pem outside git -C "$work/shop" -c http.proxy= -c credential.helper="store --file $work/login" \
        push https://10.200.0.1:7443/git/shop.git main --push-option url=http://shop.test
}

measure_roost() {
    export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
    make_source
    in_source init --quiet --initial-branch main
    "$ROOST" sandbox up --name "$SANDBOX" --servers 1 >>"$work/deploy.log" 2>&1
    "$ROOST" image import "$work/tiny.tar" --name tiny >>"$work/deploy.log" 2>&1
    if [[ -n ${WEB_IMAGE:-} ]]; then
        { "$ROOST" image import "$WEB_IMAGE" --name web && "$ROOST" webserver add s1 --image web; } >>"$work/deploy.log" 2>&1
    fi
    "$ROOST" context ca >"$work/ca.pem"
    echo "https://git:$("$ROOST" token create --role admin 2>/dev/null)@10.200.0.1:7443" >"$work/login"
    # Entering the namespace directly keeps the start of a large program out of each poll.
    # shellcheck disable=SC2016 # the inner shell expands it
    "$ROOST" sandbox enter --name "$SANDBOX" outside -- sh -c 'echo $$ >"$0"; exec sleep 3600' "$work/outside" &
    await "the sandbox's outside" test -s "$work/outside"
    outside_pid=$(<"$work/outside") outside_network=/proc/$(<"$work/outside")/ns/net
    time_changes roost
}

if [[ $* == swarm ]]; then
    measure_swarm
    exit
fi
work=$(mktemp -d /var/tmp/roost-push.XXXXXX) outside_pid=''
trap '[[ -z $outside_pid ]] || kill "$outside_pid"; "$ROOST" sandbox down --name "$SANDBOX" >/dev/null 2>&1; rm -rf "$work"' EXIT
measure_roost >"$work/roost.times"
"$0" swarm >"$work/swarm.times"
own=$(median <"$work/roost.times") peer=$(median <"$work/swarm.times")
echo "Until the new version serves, median of $ROUNDS: Roost $(calc 2 "$own / 1e6") s"
[[ -z $peer ]] || echo "Swarm $(calc 2 "$peer / 1e6") s, ratio $(calc 2 "$own / $peer")"
