#!/usr/bin/env bash
# managers.sh [failover] [starts] [memory]: what three managers gain and cost. Without arguments, it runs all three parts.
#
#   failover  the time from the loss of the leader's machine to the next stored write, beside three Swarm managers
#   starts    the time in which 100 instances start on three servers, with one manager and with three
#   memory    the memory of three idle managers with their agents and etcd, beside three Kubernetes control planes without kubelets
#
# Roost runs in sandboxes, and each peer in namespaces without a route out. The parts `swarm` and `kubernetes` print only that peer's
# raw figures. A peer is skipped unless its programs are on the PATH; conda-forge has Kubernetes as kubernetes-server.
#
# ROOST=<path> uses that binary. ROUNDS: measurements for each time. IDLE: seconds before memory is read. Needs root, and the packages
# of packages.txt and bench/packages.txt.
set -euo pipefail
export TIMEOUT=${TIMEOUT:-180}
# shellcheck source=bench/common.sh
source "$(dirname "$0")/common.sh"

ROUNDS=${ROUNDS:-7} IDLE=${IDLE:-60} INSTANCES=100
SETTLE=10 # seconds between the return of a manager and the next kill

# call <socket> <path> [<argument of curl…>]
call() { curl --silent --fail --noproxy '*' --max-time 5 --unix-socket "$1" "http://localhost$2" "${@:3}"; }
# The short timeout keeps a request to the dead leader from lengthening the measured pause.
try_write() { call "$@" --max-time 0.25 --output /dev/null; }

# memory <pid> <pattern>: the proportional set size, in kB, of the other processes with such a name in this one's namespace.
memory() {
    local pid
    for pid in $(pgrep --ns "$1" --nslist pid "$2"); do
        [[ $pid == "$1" ]] || cat "/proc/$pid/smaps_rollup" 2>/dev/null || true
    done | awk '/^Pss:/ { total += $2 } END { print total + 0 }'
}

# time_failovers <system>: prints the microseconds from each kill to the next write through another manager.
time_failovers() {
    local round leader began
    for ((round = 1; round <= ROUNDS; round++)); do
        say "$1: killing the leader, round $round of $ROUNDS"
        sleep "$SETTLE"
        await "three managers" "$1_leader" >"$work/leader"
        leader=$(<"$work/leader")
        await "write" "$1_write" $((leader % 3 + 1))
        began=$(now)
        "$1_kill" "$leader"
        await "write" "$1_write" $((leader % 3 + 1))
        echo $(($(now) - began))
        "$1_start" "$leader"
    done
}

# --- Swarm -----------------------------------------------------------------------------------------------------------------

swarm() { DOCKER_CONFIG=$work/config docker --host "unix://$work/docker$1.sock" "${@:2}"; }
# Prints the leader's number if all managers are reachable.
swarm_leader() {
    call "$work/docker1.sock" /nodes | jq -r 'map(.ManagerStatus | select(.Reachability == "reachable")) | select(length == 3)[]
        | select(.Leader).Addr | split(":")[0][-1:]' | grep .
}
swarm_write() { try_write "$work/docker$1.sock" /configs/create --json "{\"Name\": \"c$(now)\", \"Data\": \"eA==\"}"; }

swarm_start() {
    ip netns add "m$1"
    ip link add "port$1" up master switch type veth peer name eth0 address "02:00:00:00:00:0$1" netns "m$1"
    ip -n "m$1" address add "10.199.0.$1/24" dev eth0
    ip -n "m$1" link set eth0 up
    ip -n "m$1" link set lo up
    # Docker writes to these directories whatever its flags say.
    # shellcheck disable=SC2016 # the inner shell expands it
    start "docker$1" nsenter --net="/run/netns/m$1" unshare --mount --pid --fork --kill-child --mount-proc \
        bash -c 'for dir in /run /opt /etc/docker; do mount -t tmpfs none "$dir" || exit; done; "$@" & wait' bash \
        dockerd --host "unix://$work/docker$1.sock" --data-root "$work/docker$1" --log-level error
    await dockerd call "$work/docker$1.sock" /_ping --output /dev/null
}
# Like `roost sandbox kill`, this ends all processes and then removes the link.
swarm_kill() {
    local parent=${started[docker$1]}
    unset "started[docker$1]"
    kill -KILL "$(pgrep --parent "$parent")"
    wait "$parent" 2>/dev/null || true
    ip link delete "port$1"
    ip netns delete "m$1"
}

measure_swarm() {
    local n token
    skip_without Swarm dockerd docker
    isolate swarm
    ip link add switch up type bridge
    for n in 1 2 3; do swarm_start $n; done
    swarm 1 swarm init --advertise-addr 10.199.0.1 >/dev/null
    token=$(swarm 1 swarm join-token --quiet manager)
    for n in 2 3; do swarm $n swarm join --token "$token" --advertise-addr 10.199.0.$n 10.199.0.1:2377 >/dev/null; done
    say "Docker $(swarm 1 version --format '{{.Server.Version}}')"
    time_failovers swarm
}

# --- Kubernetes ------------------------------------------------------------------------------------------------------------

kubernetes() {
    curl --silent --fail --noproxy '*' --max-time 5 --cacert "$work/tls.crt" --header 'Authorization: Bearer bench' \
        --output /dev/null "https://127.0.0.1:644$1$2"
}

start_control_plane() {
    cat >"$work/kubeconfig$1" <<YAML
apiVersion: v1
kind: Config
clusters: [{name: bench, cluster: {server: "https://127.0.0.1:644$1", certificate-authority: $work/tls.crt}}]
users: [{name: bench, user: {token: bench}}]
contexts: [{name: bench, context: {cluster: bench, user: bench}}]
current-context: bench
YAML
    start "apiserver$1" kube-apiserver --etcd-servers "http://127.0.0.1:237$1" --bind-address 127.0.0.1 --secure-port "644$1" \
        --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 \
        --token-auth-file "$work/tokens" --tls-cert-file "$work/tls.crt" --tls-private-key-file "$work/tls.key" \
        --service-account-issuer https://127.0.0.1 --service-account-key-file "$work/tls.key" \
        --service-account-signing-key-file "$work/tls.key"
    await "API server" kubernetes "$1" /readyz
    start "controllers$1" kube-controller-manager --kubeconfig "$work/kubeconfig$1" --secure-port 0 --flex-volume-plugin-dir "$work/flex"
    start "scheduler$1" kube-scheduler --kubeconfig "$work/kubeconfig$1" --secure-port 0
}

measure_kubernetes() {
    local n members=m1=http://127.0.0.1:2381,m2=http://127.0.0.1:2382,m3=http://127.0.0.1:2383
    skip_without Kubernetes etcd kube-apiserver kube-controller-manager kube-scheduler
    isolate kubernetes
    say "starting three control planes of $(kube-apiserver --version)"
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 \
        -keyout "$work/tls.key" -out "$work/tls.crt" 2>/dev/null
    echo bench,bench,bench,system:masters >"$work/tokens"
    for n in 1 2 3; do
        start etcd$n etcd --name m$n --data-dir "$work/etcd$n" --initial-cluster $members \
            --{listen,advertise}-client-urls=http://127.0.0.1:237$n --{listen,initial-advertise}-peer-urls=http://127.0.0.1:238$n
    done
    for n in 1 2 3; do start_control_plane $n; done
    await controllers kubernetes 1 /api/v1/namespaces/default/serviceaccounts/default
    sleep "$IDLE"
    for n in "${!started[@]}"; do kill -0 "${started[$n]}" 2>/dev/null || die "$n has ended"; done
    memory 1 '^(etcd|kube-)'
}

# --- Roost -----------------------------------------------------------------------------------------------------------------

# The number of managers, which selects the sandbox.
managers=3
socket() { echo "/var/lib/roost-sandbox/managers$$-$managers/s$1/run/roost/api.sock"; }
roost() { ROOST_SOCKET=$(socket 1) "$ROOST" "$@" >"$work/said" 2>&1 || die "roost $*: $(<"$work/said")"; }
sandbox() { roost sandbox "$1" --name "managers$$-$managers" "${@:2}"; }
roost_up() { sandbox up --servers 3 --managers "$managers"; }
roost_leader() { call "$(socket 1)" /v1/cluster/status | jq -r 'select(.tolerated_failures == 1).leader[1:]' | grep .; }
roost_write() { try_write "$(socket "$1")" "/v1/configs/c$(now)" --request PUT --json '{"text": "x"}'; }
roost_kill() { sandbox kill "s$1"; }
roost_start() { sandbox start "s$1"; }
roost_empty() { [[ $(call "$(socket 1)" /v1/containers) == '[]' ]]; }

clean_up() {
    for managers in 1 3; do "$ROOST" sandbox down --name "managers$$-$managers" >/dev/null 2>&1 || true; done
    rm -rf "$work"
}

# figure <file> <divisor>: the median, followed by the range if there are several values.
figure() {
    sort -n "$work/$1" | awk -v by="$2" '{ v[NR] = $1 / by }
        END { printf "%.2f", v[int((NR + 1) / 2)]; if (NR > 1) printf " (%.2f to %.2f)", v[1], v[NR] }'
}
# report <what> <divisor> <file to compare with> <highest wanted ratio>
report() {
    printf '%s: three managers %s' "$1" "$(figure ours "$2")"
    if [[ -s $work/$3 ]]; then
        printf ', %s %s, ratio %s, wanted at most %s' "$3" "$(figure "$3" "$2")" \
            "$(calc 2 "$(median <"$work/ours") / $(median <"$work/$3")")" "$4"
    fi
    echo
}

measure_failover() {
    roost_up
    time_failovers roost >"$work/ours"
    sandbox down
    "$0" swarm >"$work/Swarm"
    report "From the kill to the next write, s" 1e6 Swarm 0.5
}

time_start() {
    local began
    began=$(now)
    roost job add tiny "$INSTANCES" --name bench --stop-timeout 0 -- /bin/busybox sleep 86400
    echo $(($(now) - began))
    roost job delete bench
    await "removal of the instances" roost_empty
    sleep 3 # The kernel is still removing their namespaces.
}

measure_starts() {
    local managers round
    mkdir -p "$work/bin"
    cp "$(command -v busybox)" "$work/bin"
    tar --directory "$work" --create --file "$work/tiny.tar" bin
    # One cluster runs at a time, so that the idle work of three managers does not slow the single one.
    for managers in 1 3; do
        say "starting $INSTANCES instances $ROUNDS times; managers: $managers"
        roost_up
        roost image import "$work/tiny.tar" --name tiny
        time_start >/dev/null # This copies the image to every server.
        for ((round = 1; round <= ROUNDS; round++)); do time_start; done >"$work/ours"
        ((managers == 3)) || mv "$work/ours" "$work/one manager"
        sandbox down
    done
    report "Start of $INSTANCES instances, s" 1e6 "one manager" 1.3
}

measure_memory() {
    local init total=0
    roost_up
    say "leaving three managers idle for $IDLE s"
    sleep "$IDLE"
    await "three managers" roost_leader >/dev/null
    for init in $("$ROOST" sandbox list -o json | jq ".[] | select(.name == \"managers$$-3\").servers[].init"); do
        total=$((total + $(memory "$init" .)))
    done
    echo "$total" >"$work/ours"
    sandbox down
    "$0" kubernetes >"$work/Kubernetes"
    report "Idle memory, MB" 1024 Kubernetes 0.33
}

if [[ $* == swarm || $* == kubernetes ]]; then
    "measure_$1"
    exit
fi
(($#)) || set -- failover starts memory
for part; do [[ $part =~ ^(failover|starts|memory)$ ]] || die "there is no part $part: choose failover, starts or memory"; done
ROOST=$(realpath "${ROOST:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/release/roost}")
work=$(mktemp -d /var/tmp/roost-managers.XXXXXX)
trap clean_up EXIT
trap 'exit 130' INT TERM
echo "$("$ROOST" --version), $(nproc) cores, load $(cut -d' ' -f1 /proc/loadavg) before"
for part; do "measure_$part"; done
