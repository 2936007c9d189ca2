#!/usr/bin/env bash
# Compose files: how long `up -d` of 20 services takes, and a second one that changes nothing, for Roost and for docker-compose on
# Docker, in turns on one machine; and how `roost plan` grows from 100 to 1,000 services. Prints a table; leaves nothing behind, also
# when it fails.
#
# Roost runs as a sandbox of one server, and Docker in namespaces of its own, with no way out. Both get the same image and the same
# file. Each command is timed until it returns, and what it did is checked afterwards. A plan is that of a new stack, on
# five servers, because fewer have hardly enough addresses for 1,000 instances.
#
# ROOST=<path> uses that binary (a release build, or the figures mean nothing). ROUNDS, PLANS: how often each is measured.
# DOCKER_COMPOSE names the peer (default: docker-compose on PATH). If it is empty or missing, or dockerd is, Roost is measured alone.
# Needs root, the packages of packages.txt and of bench/packages.txt.
set -euo pipefail

ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
ROUNDS=${ROUNDS:-5} PLANS=${PLANS:-7}
DOCKER_COMPOSE=${DOCKER_COMPOSE-docker-compose}
SERVICES=20 PLAN_SERVERS=5
SANDBOX=compose$$
NETWORK=compose-docker$$
GROUP=compose-docker$$
export ROOST_SOCKET=/var/lib/roost-sandbox/$SANDBOX/s1/run/roost/api.sock
work=$(mktemp -d /var/tmp/roost-compose.XXXXXX)
export DOCKER_HOST=unix://$work/docker.sock DOCKER_CONFIG=$work/config
unset DOCKER_CONTEXT
docker_init=''
systems=(roost)
opt_was_there=$([[ -e /opt/containerd ]] && echo yes || echo no)
netns_was_there=$(mountpoint --quiet /run/netns && echo yes || echo no)
key_was_there=$([[ -e /etc/docker/key.json ]] && echo yes || echo no)

say() { printf '%s\n' "$*" >&2; }
die() {
    say "compose: $*"
    exit 1
}
now() { echo "${EPOCHREALTIME/./}"; } # microseconds
roost() { "$ROOST" "$@"; }
has_peer() { ((${#systems[@]} > 1)); }

# --- cleaning up -----------------------------------------------------------------------------------------------------------

docker_clean_up() {
    ip netns delete "$NETWORK" 2>/dev/null
    # `ip netns add` mounts this directory on itself.
    [[ $netns_was_there == yes ]] || { umount /run/netns && rmdir /run/netns; } 2>/dev/null
    for _ in {1..50}; do
        find /sys/fs/cgroup -depth -type d -path "*/$GROUP*" -exec rmdir {} + 2>/dev/null
        [[ -n $(find /sys/fs/cgroup -type d -path "*/$GROUP*" -print -quit 2>/dev/null) ]] || break
        sleep 0.1
    done
    [[ $opt_was_there == yes ]] || rm -rf /opt/containerd
    [[ $key_was_there == yes ]] || rm -f /etc/docker/key.json
}

clean_up() {
    local code=$?
    trap - EXIT
    set +e
    # The first process of Docker's process namespace: the kernel ends the rest with it.
    [[ -z $docker_init ]] || kill -KILL "$docker_init" 2>/dev/null
    wait 2>/dev/null
    roost sandbox down --name "$SANDBOX" >/dev/null 2>&1
    if has_peer; then docker_clean_up; fi
    rm -rf "$work"
    exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# await <seconds> <what for> <command…>: asks every 20 ms until the command succeeds.
await() {
    local end=$(($(now) + $1 * 1000000)) what=$2
    shift 2
    until "$@"; do
        (($(now) < end)) || die "waited in vain for $what"
        sleep 0.02
    done
}

# expect <exit code> <command…>: runs it silently, and ends the benchmark with its output if it exits with another code.
expect() {
    local code=0
    "${@:2}" >"$work/output" 2>&1 </dev/null || code=$?
    ((code == $1)) || die "${*:2} exited with $code: $(tail -n 5 "$work/output")"
}

# --- figures ---------------------------------------------------------------------------------------------------------------

# timed <figure> <command…>: adds the command's microseconds to the figure.
timed() {
    local began=${EPOCHREALTIME/./}
    "${@:2}"
    echo $((${EPOCHREALTIME/./} - began)) >>"$work/$1.times"
}
median() { sort -n "$work/$1.times" | awk '{ v[NR] = $1 } END { printf "%.0f", NR % 2 ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2 }'; }
milliseconds() { awk -v us="$(median "$1")" 'BEGIN { printf "%.1f", us / 1e3 }'; }
ratio() { awk -v a="$(median "$1")" -v b="$(median "$2")" 'BEGIN { printf "%.1f", b / a }'; }

# --- the image and the files -----------------------------------------------------------------------------------------------

make_image() {
    local root=$work/root applet
    mkdir -p "$root"/{bin,etc,tmp}
    cp "$(command -v busybox)" "$root/bin/busybox"
    for applet in sh sleep true; do ln -s busybox "$root/bin/$applet"; done
    echo 'root:x:0:0:root:/:/bin/sh' >"$root/etc/passwd"
    tar -C "$root" --owner=0 --group=0 -cf "$work/tiny.tar" .
}

# service <number>: a service that ends when asked to; as the first process of a container it would not otherwise.
service() {
    cat <<YAML
  s$1:
    image: tiny
    pull_policy: never
    command: [sh, -c, 'trap "exit 0" TERM; sleep 1000000 & wait']
    environment: {NUMBER: "$1"}
    restart: unless-stopped
YAML
}

# Independent services without health checks, so that neither system waits for a timer.
up_file() {
    local number
    echo 'services:'
    for ((number = 1; number <= SERVICES; number++)); do service "$number"; done
}

# plan_file <count>: services with health checks, whose dependencies form a binary tree.
plan_file() {
    local number
    echo 'services:'
    for ((number = 1; number <= $1; number++)); do
        service "$number"
        echo '    healthcheck: {test: [CMD, "true"], interval: 10s}'
        ((number == 1)) || echo "    depends_on: {s$((number / 2)): {condition: service_healthy}}"
    done
}

# --- Roost -----------------------------------------------------------------------------------------------------------------

# roost_up <servers>
roost_up() {
    expect 0 roost sandbox up --name "$SANDBOX" --servers "$1"
    expect 0 roost image import "$work/tiny.tar" --name tiny
}
roost_compose() { roost compose --file "$work/up.yaml" --project-name bench "$@"; }
roost_running() { roost ls -o json | jq -r '.[] | select(.state == "running").id' | sort; }
roost_empty() { roost ls -o json | jq -e 'length == 0' >/dev/null; }

# --- Docker ----------------------------------------------------------------------------------------------------------------

docker_up() {
    mkdir -p "$DOCKER_CONFIG"
    ip netns add "$NETWORK"
    ip -n "$NETWORK" link set lo up
    # The shell is the first process of the process namespace: it reaps what Docker leaves.
    nsenter --net="/run/netns/$NETWORK" unshare --mount --pid --fork --kill-child=SIGKILL --mount-proc \
        bash -c '"$@" & wait' bash dockerd --host "$DOCKER_HOST" --data-root "$work/docker" --exec-root "$work/exec" \
        --pidfile "$work/docker.pid" --cgroup-parent "/$GROUP" --log-level error >"$work/dockerd.log" 2>&1 &
    docker_init=$!
    await 60 "dockerd" docker_answers
    expect 0 docker import "$work/tiny.tar" tiny
}
docker_answers() {
    kill -0 "$docker_init" 2>/dev/null || die "dockerd ended: $(tail -n 3 "$work/dockerd.log")"
    docker version >/dev/null 2>&1
}
docker_compose() { "$DOCKER_COMPOSE" --file "$work/up.yaml" --project-name bench "$@"; }
docker_running() { docker ps --quiet | sort; }
docker_empty() { [[ -z $(docker ps --all --quiet) ]]; }

# --- the run ---------------------------------------------------------------------------------------------------------------

find_peer() {
    if ! command -v "$DOCKER_COMPOSE" >/dev/null; then
        say "Docker is skipped: DOCKER_COMPOSE names no program (conda-forge has docker-compose)"
    elif ! command -v dockerd >/dev/null; then
        say "Docker is skipped: dockerd is not installed (see bench/packages.txt)"
    else
        systems+=(docker)
    fi
}

# up_twice <system>: brings the project up, up again, and down.
up_twice() {
    local first
    timed "$1.up" expect 0 "$1_compose" up -d
    first=$("$1_running")
    (($(wc -l <<<"$first") == SERVICES)) || die "$1 said that $SERVICES services run, and they do not"
    timed "$1.unchanged" expect 0 "$1_compose" up -d
    [[ $("$1_running") == "$first" ]] || die "$1 replaced containers although the file had not changed"
    expect 0 "$1_compose" down
    await 60 "$1 to remove the containers" "$1_empty"
    # The kernel still removes their network namespaces.
    sleep 1
}

measure_ups() {
    local round system
    up_file >"$work/up.yaml"
    for ((round = 1; round <= ROUNDS; round++)); do
        say "up of $SERVICES services, round $round of $ROUNDS"
        for system in "${systems[@]}"; do up_twice "$system"; done
    done
}

measure_plans() {
    local round count
    for count in 100 1000; do plan_file "$count" >"$work/plan$count.yaml"; done
    say "planning 100 and 1,000 services, $PLANS rounds"
    for ((round = 1; round <= PLANS; round++)); do
        for count in 100 1000; do
            timed "plan.$count" expect 2 roost plan --file "$work/plan$count.yaml" --stack planned
            # A refused command line also exits with 2.
            grep -q "^stack planned: $count to create" "$work/output" || die "the plan is not that of $count services: $(tail -n 5 "$work/output")"
        done
    done
}

# row <what> <first figure> <second figure> <ratio> <wanted>
row() { printf '%-32s %12s %12s %9s   %s\n' "$@"; }

# compared <what> <figure>
compared() {
    if has_peer; then
        row "$1" "$(milliseconds "roost.$2")" "$(milliseconds "docker.$2")" "$(ratio "roost.$2" "docker.$2")" "ratio 5 or more"
    else
        row "$1" "$(milliseconds "roost.$2")" - - "ratio 5 or more"
    fi
}

report() {
    printf '\n%s, %s cores, kernel %s, load %s before\n%s' "$(uname -m)" "$(nproc)" "$(uname -r)" "$load_before" "$(roost --version)"
    if has_peer; then printf '; Docker %s; %s' "$(docker version --format '{{.Server.Version}}')" "$("$DOCKER_COMPOSE" version | sed -n 1p)"; fi
    printf '\n\n'
    row "median of $ROUNDS" Roost Docker ratio wanted
    compared "up -d of $SERVICES services, ms" up
    compared "unchanged up -d, ms" unchanged
    echo
    row "median of $PLANS" "100 services" "1,000" ratio wanted
    row "roost plan, ms" "$(milliseconds plan.100)" "$(milliseconds plan.1000)" "$(ratio plan.100 plan.1000)" "ratio 12 or less"
}

load_before=$(cut -d' ' -f1 /proc/loadavg)
make_image
find_peer
roost_up "$PLAN_SERVERS"
measure_plans
expect 0 roost sandbox down --name "$SANDBOX"
roost_up 1
if has_peer; then docker_up; fi
measure_ups
report
